//! A web server on the loopback interface, which stands in for a git platform.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

/// A response.
pub struct Reply {
    pub status: u16,
    /// Further header lines, each with its line break. `URL` stands for that of the server.
    pub headers: String,
    pub body: Vec<u8>,
}

impl Reply {
    pub fn status(status: u16) -> Reply {
        Reply { status, headers: String::new(), body: Vec::new() }
    }

    pub fn body(body: Vec<u8>) -> Reply {
        Reply { body, ..Reply::status(200) }
    }
}

pub struct Server {
    pub url: String,
    requests: Arc<Mutex<String>>,
}

impl Server {
    /// Starts a server that passes the path and the query of each request to `respond`.
    pub fn start(respond: impl Fn(&str) -> Reply + Send + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server =
            Server { url: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let (url, requests) = (server.url.clone(), server.requests.clone());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head =
                    String::from_iter(lines.take_while(|line| !line.is_empty()).map(|line| line + "\n"));
                requests.lock().unwrap().push_str(&head);
                let Reply { status, headers, body } = respond(head.split(' ').nth(1).unwrap_or_default());
                let (headers, length) = (headers.replace("URL", &url), body.len());
                let head = format!(
                    "HTTP/1.1 {status} X\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n"
                );
                _ = stream.write_all(&[head.into_bytes(), body].concat());
            }
        });
        server
    }

    /// Returns the request lines and the headers of all requests so far.
    pub fn requests(&self) -> String {
        self.requests.lock().unwrap().clone()
    }
}
