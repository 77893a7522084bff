//! Helpers that build the responses to commands.

use proto::errorpb;
use proto::raft_cmdpb::{
    AdminCmdType, AdminResponse, CmdType, RaftCmdResponse, RaftResponseHeader, Response,
};

use super::error::Error;
use super::msg::CmdResult;

/// Sets the current Raft term in the header of `response`. Does nothing if `term` is 0, which means unknown.
pub fn bind_term(response: &mut RaftCmdResponse, term: u64) {
    if term != 0 {
        header(response).current_term = term;
    }
}

/// Builds a response that rejects a command with `error`, and carries `term` in its header.
pub fn new_error(error: &Error, term: u64) -> RaftCmdResponse {
    let mut response = RaftCmdResponse::default();
    header(&mut response).error = Some(errorpb::Error::from(error));
    bind_term(&mut response, term);
    response
}

/// Builds a successful response from one `Response` per request, with `term` in its header.
pub fn new_response(responses: Vec<Response>, term: u64) -> RaftCmdResponse {
    let mut response = RaftCmdResponse { responses, ..RaftCmdResponse::default() };
    header(&mut response);
    bind_term(&mut response, term);
    response
}

/// Builds the successful response to an admin command, with `term` in its header.
pub fn new_admin_response(admin: AdminResponse, term: u64) -> RaftCmdResponse {
    RaftCmdResponse { admin_response: Some(admin), ..new_response(Vec::new(), term) }
}

/// Builds a response without a payload to one request of type `cmd_type`.
pub fn empty(cmd_type: CmdType) -> Response {
    Response { cmd_type: cmd_type as i32, ..Response::default() }
}

/// Builds a response without a payload to an admin command of type `cmd_type`.
pub fn empty_admin(cmd_type: AdminCmdType) -> AdminResponse {
    AdminResponse { cmd_type: cmd_type as i32, ..AdminResponse::default() }
}

/// Returns the error in the header of `response`, or `None` if the command succeeded.
pub fn error_of(response: &RaftCmdResponse) -> Option<&errorpb::Error> {
    response.header.as_ref().and_then(|header| header.error.as_ref())
}

impl From<RaftCmdResponse> for CmdResult {
    fn from(response: RaftCmdResponse) -> CmdResult {
        CmdResult { response, snapshot: None }
    }
}

fn header(response: &mut RaftCmdResponse) -> &mut RaftResponseHeader {
    response.header.get_or_insert_default()
}
