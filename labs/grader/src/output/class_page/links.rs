//! The ids and addresses that the links of the class page lead to.

/// Returns the HTML id of the `n`-th cause of failures.
pub fn cause_id(n: usize) -> String {
    format!("cause-{n}")
}

/// Returns the HTML id of the `n`-th row of the gradebook.
pub fn student_id(n: usize) -> String {
    format!("student-{n}")
}

/// Returns the HTML id of a submission's row. The id is valid even though `name` may contain any character.
pub fn row_id(name: &str) -> String {
    format!("of-{}", &blake3::hash(name.as_bytes()).to_hex()[..12])
}

/// Returns the URL of a path relative to the page, with special characters percent-encoded.
pub(crate) fn href(file: &str) -> String {
    let mut address = String::from("./");
    for byte in file.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'/' => {
                address.push(char::from(byte))
            }
            byte => address.push_str(&format!("%{byte:02X}")),
        }
    }
    address
}
