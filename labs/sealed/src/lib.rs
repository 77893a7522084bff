//! A macro that decodes obfuscated function bodies, so that a student does not read a solution by accident.
//!
//! A student who starts with a later part needs the earlier parts solved. In a tree from
//! `make lab FROM=2b SEALED=1`, the solved functions work normally, but each body is encoded as a *seal*:
//! `sealed_body::sealed!("2aa 3b4c…")`. The macro decodes it at compile time. This is not encryption: a
//! determined student can recover the source, but cannot claim to have seen it by accident.

use proc_macro::TokenStream;

/// Decodes a function body at compile time. Solutions that are handed out to students are hex-encoded, so
/// that students do not read them by accident. The argument is a string with the id of the course part,
/// followed by the hex digits. The macro expands to the decoded Rust code.
#[proc_macro]
pub fn sealed(seal: TokenStream) -> TokenStream {
    let body = decode(&seal.to_string()).and_then(|body| body.parse().ok());
    body.unwrap_or_else(|| {
        let error_call =
            "compile_error!(\"this obfuscated function body is damaged: copy the function from the tree \
             that you were given\")";
        error_call.parse().expect("the generated `compile_error!` call should be valid Rust")
    })
}

fn decode(encoded: &str) -> Option<String> {
    let (_part, digits) = encoded.trim_matches('"').trim().split_once(char::is_whitespace)?;
    let digits: Vec<u8> = digits
        .chars()
        .filter(|digit| !digit.is_whitespace())
        .map(|digit| digit.to_digit(16).map(|digit| digit as u8))
        .collect::<Option<_>>()?;
    let bytes = digits.chunks(2).enumerate().map(|(n, pair)| Some((pair[0] << 4 | pair.get(1)?) ^ mask(n)));
    String::from_utf8(bytes.collect::<Option<_>>()?).ok()
}

/// Returns the XOR mask that obfuscates the byte at offset `n` of a function body. `labs/course/src/seal.rs`
/// has the same function.
fn mask(n: usize) -> u8 {
    (n.wrapping_mul(167) + 89) as u8
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_obfuscated_body_is_decoded_and_a_malformed_one_rejected() {
        let seal = "\"2aa\n    2220d42b\n    99fa\"";
        assert_eq!(super::decode(seal).as_deref(), Some("{ self"));
        assert_eq!(super::decode("\"2aa 227\""), None);
        assert_eq!(super::decode("\"2aa\""), None);
    }
}
