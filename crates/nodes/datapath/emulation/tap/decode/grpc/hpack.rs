//! Prepares a header block (RFC 7541) for `loona_hpack`, which would build its Huffman table again for
//! each string, and so stall the switch.

use std::cell::RefCell;

use loona_hpack::encoder::encode_integer;
use loona_hpack::huffman::HuffmanDecoder;

use crate::emulation::tap::decode::http::HEADERS_MAX;

thread_local! {
    static HUFFMAN: RefCell<HuffmanDecoder> = RefCell::new(HuffmanDecoder::new());
}

/// The same block with plain strings; `None` if it is invalid or has too many fields.
pub(super) fn without_huffman(mut block: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    for _ in 0..=HEADERS_MAX {
        let field = block;
        let (prefix_bits, is_literal) = match field.first() {
            None => return Some(plain),
            Some(0x80..) => (7, false),
            Some(0x40..) => (6, true),
            Some(0x20..) => (5, false),
            Some(_) => (4, true),
        };
        let has_name = integer(&mut block, prefix_bits)? == 0;
        plain.extend(&field[..field.len() - block.len()]);
        let strings = if is_literal {
            1 + usize::from(has_name)
        } else {
            0
        };
        for _ in 0..strings {
            let string = string(&mut block)?;
            plain.extend(encode_integer(string.len(), 7));
            plain.extend(string);
        }
    }
    None
}

fn integer(input: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let mask = (1 << prefix_bits) - 1;
    match usize::from(*input.split_off_first()?) & mask {
        small if small < mask => Some(small),
        _ => mask.checked_add(super::varint(input)?.try_into().ok()?),
    }
}

fn string(input: &mut &[u8]) -> Option<Vec<u8>> {
    let is_coded = *input.first()? >= 0x80;
    let length = integer(input, 7)?;
    let bytes = input.split_off(..length)?;
    if is_coded {
        HUFFMAN.with_borrow_mut(|it| it.decode(bytes).ok())
    } else {
        Some(bytes.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_decoded_and_the_number_of_fields_is_limited() {
        // Two indexed fields, and `a0` in five bits for each character.
        assert_eq!(
            without_huffman(b"\x82\xff\x01\x41\x82\x18\x3f").unwrap(),
            b"\x82\xff\x01\x41\x02a0"
        );
        assert!(without_huffman(&b"\0\x80\x80".repeat(HEADERS_MAX)).is_some());
        assert!(without_huffman(&b"\0\x80\x80".repeat(HEADERS_MAX + 1)).is_none());
    }
}
