//! Pure: what may stand in a command.

use crate::ToKey;
use bytes::Bytes;

/// Words of a command. A string, bytes or a number is one word. Tuples, arrays, slices, vectors and options give the words of their
/// items, and may nest: `("HSET", key, [("name", "lamp"), ("colour", "red")])`.
pub trait ToArguments {
    /// Appends its words.
    fn append_to(&self, arguments: &mut Vec<Bytes>);
}

impl<A: ToArguments + ?Sized> ToArguments for &A {
    fn append_to(&self, arguments: &mut Vec<Bytes>) {
        A::append_to(self, arguments);
    }
}

macro_rules! to_arguments {
    ($([$($generics:tt)*] $type:ty),+ => |$it:ident, $arguments:ident| $append:expr) => {$(
        impl<$($generics)*> ToArguments for $type {
            fn append_to(&self, $arguments: &mut Vec<Bytes>) {
                let $it = self;
                $append;
            }
        }
    )+};
}

to_arguments!([] Bytes => |word, arguments| arguments.push(word.clone()));
to_arguments!([] str, [] String, [] [u8], [] Vec<u8>, [const N: usize] [u8; N]
    => |word, arguments| arguments.push(word.to_key().into_owned().into()));
// Without `u8`, or the bytes of one word would pass for many numbers.
to_arguments!([] u16, [] u32, [] u64, [] u128, [] usize, [] i16, [] i32, [] i64, [] i128, [] isize, [] f32, [] f64
    => |number, arguments| arguments.push(number.to_string().into()));
to_arguments!([A: ToArguments] [A], [A: ToArguments] Vec<A>, [A: ToArguments] Option<A>, [A: ToArguments, const N: usize] [A; N]
    => |items, arguments| items.iter().for_each(|item| item.append_to(arguments)));

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: ToArguments, $($rest: ToArguments),*> ToArguments for ($first, $($rest,)*) {
            #[expect(non_snake_case, reason = "each item is named after its type")]
            fn append_to(&self, arguments: &mut Vec<Bytes>) {
                let ($first, $($rest,)*) = self;
                $first.append_to(arguments);
                $($rest.append_to(arguments);)*
            }
        }
        tuples!($($rest)*);
    };
}

tuples!(A B C D E F G H I J K L);
