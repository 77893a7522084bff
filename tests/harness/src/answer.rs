//! Serialization of the return values of the code under test, so that a second process can replay them to
//! verify a run ([`evidence`](crate::evidence)).
//!
//! This does not use serde, because the types belong to the code under test. That code is unaware of grading
//! and must not control what is recorded.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

/// A return value of the code under test that can be serialized, so that another process can replay it.
///
/// `S` is a marker type that a test package defines. Rust's orphan rule requires such a local type before the
/// package can implement this trait for other crates' types, which it does with [`answers!`](crate::answers).
pub trait Answer<S>: Sized {
    /// Appends the encoded value to `out`.
    fn write(&self, out: &mut Vec<u8>);
    /// Decodes a value from the front of `from` and advances the slice. Returns `None` if the bytes are
    /// invalid.
    fn read(from: &mut &[u8]) -> Option<Self>;
}

impl<S> Answer<S> for () {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut &[u8]) -> Option<()> {
        Some(())
    }
}

macro_rules! numbers {
    ($($number:ty)*) => {$(
        impl<S> Answer<S> for $number {
            fn write(&self, out: &mut Vec<u8>) {
                prost::encoding::encode_varint(*self as u64, out);
            }

            fn read(from: &mut &[u8]) -> Option<$number> {
                prost::encoding::decode_varint(from).ok()?.try_into().ok()
            }
        }
    )*};
}

numbers!(u8 u32 u64 usize);

impl<S> Answer<S> for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(from: &mut &[u8]) -> Option<bool> {
        Some(*from.split_off_first()? != 0)
    }
}

fn write_slice(bytes: &[u8], out: &mut Vec<u8>) {
    Answer::<()>::write(&bytes.len(), out);
    out.extend_from_slice(bytes);
}

fn read_slice<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length: usize = Answer::<()>::read(from)?;
    from.split_off(..length)
}

impl<S> Answer<S> for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        write_slice(self, out);
    }

    fn read(from: &mut &[u8]) -> Option<Bytes> {
        read_slice(from).map(Bytes::copy_from_slice)
    }
}

impl<S> Answer<S> for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_slice(self.as_bytes(), out);
    }

    fn read(from: &mut &[u8]) -> Option<String> {
        String::from_utf8(read_slice(from)?.to_vec()).ok()
    }
}

impl<S> Answer<S> for &'static str {
    fn write(&self, out: &mut Vec<u8>) {
        write_slice(self.as_bytes(), out);
    }

    fn read(from: &mut &[u8]) -> Option<&'static str> {
        // Leaking is harmless, because a worker process runs only one job.
        Some(String::leak(Answer::<S>::read(from)?))
    }
}

impl<S, T: Answer<S>> Answer<S> for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        Answer::<S>::write(&self.is_some(), out);
        self.iter().for_each(|value| value.write(out));
    }

    fn read(from: &mut &[u8]) -> Option<Option<T>> {
        Some(if Answer::<S>::read(from)? { Some(T::read(from)?) } else { None })
    }
}

impl<S, T: Answer<S>, E: Answer<S>> Answer<S> for Result<T, E> {
    fn write(&self, out: &mut Vec<u8>) {
        Answer::<S>::write(&self.is_ok(), out);
        match self {
            Ok(value) => value.write(out),
            Err(error) => error.write(out),
        }
    }

    fn read(from: &mut &[u8]) -> Option<Result<T, E>> {
        Some(if Answer::<S>::read(from)? { Ok(T::read(from)?) } else { Err(E::read(from)?) })
    }
}

impl<S, T: Answer<S>> Answer<S> for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        Answer::<S>::write(&self.len(), out);
        self.iter().for_each(|value| value.write(out));
    }

    fn read(from: &mut &[u8]) -> Option<Vec<T>> {
        // Do not preallocate, because the length is untrusted.
        (0_u64..Answer::<S>::read(from)?).map(|_| T::read(from)).collect()
    }
}

impl<S, T: Answer<S>, const N: usize> Answer<S> for [T; N] {
    fn write(&self, out: &mut Vec<u8>) {
        self.iter().for_each(|value| value.write(out));
    }

    fn read(from: &mut &[u8]) -> Option<[T; N]> {
        (0..N).map(|_| T::read(from)).collect::<Option<Vec<T>>>()?.try_into().ok()
    }
}

impl<S, A: Answer<S>, B: Answer<S>> Answer<S> for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(from: &mut &[u8]) -> Option<(A, B)> {
        Some((A::read(from)?, B::read(from)?))
    }
}

impl<S, T: Answer<S>> Answer<S> for Arc<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(from: &mut &[u8]) -> Option<Arc<T>> {
        T::read(from).map(Arc::new)
    }
}

impl<S, T: Answer<S>> Answer<S> for Box<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(from: &mut &[u8]) -> Option<Box<T>> {
        T::read(from).map(Box::new)
    }
}

impl<S, K: Answer<S> + Ord, V: Answer<S>> Answer<S> for BTreeMap<K, V> {
    fn write(&self, out: &mut Vec<u8>) {
        Answer::<S>::write(&self.len(), out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(from: &mut &[u8]) -> Option<BTreeMap<K, V>> {
        Vec::<(K, V)>::read(from).map(BTreeMap::from_iter)
    }
}

/// Implements [`Answer`] for a test package's types: protobuf `messages` by name, `structs` by their fields,
/// and `enums` by their numbered variants. A list that omits a field or a variant does not compile.
///
/// Students may add members, which the process that replays the values does not have. `+ field` at the end of
/// a struct's list leaves that field out of the record. `_ => value` at the end of an enum's list records all
/// other variants as `value`.
#[macro_export]
macro_rules! answers {
    ($suite:ty, messages: $($of:ident)*) => {$(
        impl $crate::answer::Answer<$suite> for $of {
            fn write(&self, out: &mut Vec<u8>) {
                prost::Message::encode_length_delimited(self, out).expect("writing to a Vec cannot fail");
            }

            fn read(from: &mut &[u8]) -> Option<$of> {
                prost::Message::decode_length_delimited(from).ok()
            }
        }
    )*};
    ($suite:ty, structs: $($of:ident { $($field:ident)* $(+ $added:ident)* })*) => {$(
        impl $crate::answer::Answer<$suite> for $of {
            fn write(&self, out: &mut Vec<u8>) {
                $($crate::answer::Answer::<$suite>::write(&self.$field, out);)*
            }

            fn read(from: &mut &[u8]) -> Option<$of> {
                Some($of {
                    $($field: $crate::answer::Answer::<$suite>::read(from)?,)*
                    $($added: Default::default(),)*
                })
            }
        }
    )*};
    ($suite:ty, enums: $($of:ident { $($number:literal $variant:ident $(($($part:ident)*))? $({ $($field:ident)* })?)* $(_ => $other:expr)? })*) => {$(
        impl $crate::answer::Answer<$suite> for $of {
            fn write(&self, out: &mut Vec<u8>) {
                match self {$(
                    $of::$variant $(($($part),*))? $({ $($field),* })? => {
                        out.push($number);
                        $($($crate::answer::Answer::<$suite>::write($part, out);)*)?
                        $($($crate::answer::Answer::<$suite>::write($field, out);)*)?
                    }
                )*$(
                    #[allow(unreachable_patterns, unreachable_code)]
                    _ => {
                        let _other: $of = $other;
                        $crate::answer::Answer::<$suite>::write(&_other, out);
                    }
                )?}
            }

            fn read(from: &mut &[u8]) -> Option<$of> {
                match from.split_off_first()? {
                    $($number => {
                        $($(let $part = $crate::answer::Answer::<$suite>::read(from)?;)*)?
                        $($(let $field = $crate::answer::Answer::<$suite>::read(from)?;)*)?
                        Some($of::$variant $(($($part),*))? $({ $($field),* })?)
                    })*
                    _ => None,
                }
            }
        }
    )*};
}
