//! Tests of HPACK, with the examples of RFC 7541, appendix C.

use base::Prng;

use super::table::{STATIC_NAMES, STATIC_VALUES};
use super::*;

/// The bytes from 0 to 255 in the Huffman code, as the Python package `hpack` encodes them.
const ALL_SYMBOLS: &str = "\
    ffc7fffd8fffffe2fffffe3fffffe4fffffe5fffffe6fffffe7fffffe8ffffeafffffff3fffffa7fffffabffffffdfff\
    ffebfffffecfffffedfffffeefffffefffffff0ffffff1ffffff2fffffffbfffffcffffffd3fffffd7fffffdbfffffdf\
    fffffe3fffffe7fffffebfffffed4fe3f9ffaffcabf1febfafefe7fdfd2cbb00089969b71d79fb9f7fff20ffbff3ff50\
    ddbd7f061c58f265cd9f469d5af66dddbf871e5f9cff7ff7fffc3ff9ffe45fff4719242cb34e6e9d68a6a3d7dac426de\
    fe3cfaf7fffbfe7ffbffdffffffcfffe6ffff4bfff9ffffa3fffd3ffff53fffd5ffffb3fffeb7fffdaffffb7ffff73ff\
    feeffffdeffffebffffbfffffd9ffffdbfffebffffe0ffffeeffffc3ffff8bffff1ffffe4fffee7fffb1ffff97fffd9f\
    fffcdffff9fffffbffffdafffeeffff4ffffb7fffee7fffe8ffffd3fffdeffffd5fffeeffffbdffffe1fffdfffff7fff\
    ff5ffffecffff07fff87fffe0ffff17fffedffff87ffff77fffeffffeaffff8bfffe3ffff93ffff87fffcbffff37ffff\
    1fffff83ffffe1fffebfffe3ffff3fffff2ffffa3ffffd9fffff17ffffc7fffff27ffffdefffffbffffff2fffff8ffff\
    fb7fff97fff8fffffe6fffffc1fffff87ffffe7fffffc5ffffe5fffe4ffff2fffffd1fffff4ffffffefffffe3fffffc9\
    fffff97fffb3ffffcffffb7fffcdffff4ffff9ffffd1ffffcffffeaffffafffffddffffeffffff4fffff5fffffabffff\
    a7ffffd7fffff9bffffecfffffb7fffff3fffffe8fffffd3fffffabfffff5fffffff7ffffecfffffdbfffffbbfffff7f\
    fffff0fffffbbf";

fn hex(digits: &str) -> Vec<u8> {
    hex::decode(digits).unwrap()
}

fn lines(decoder: &mut Decoder, block: &[u8]) -> Result<String, Error> {
    let mut lines = String::new();
    decoder.decode(block, &mut |name, value, kind| {
        assert!(kind == Kind::of(name, value));
        lines += &format!("{}={}|", String::from_utf8_lossy(name), String::from_utf8_lossy(value));
    })?;
    Ok(lines)
}

fn check(mut decoder: Decoder, blocks: [&str; 3], expected: &[(String, usize); 3]) {
    for (block, (fields, table_bytes)) in blocks.into_iter().zip(expected) {
        assert_eq!(&lines(&mut decoder, &hex(block)).unwrap(), fields);
        assert_eq!(decoder.table_bytes(), *table_bytes);
    }
}

#[test]
fn integers_match_the_examples() {
    for (value, bits, digits) in
        [(10, 5, "0a"), (1_337, 5, "1f9a0a"), (42, 8, "2a"), (31, 5, "1f00")]
    {
        let mut block = Vec::new();
        write_integer(&mut block, 0, bits, value);
        assert_eq!(block, hex(digits));
        assert_eq!(read_integer(&mut &block[..], bits), Some(value));
    }
}

#[test]
fn single_fields_match_the_examples() {
    for (block, field, table_bytes) in [
        ("400a637573746f6d2d6b65790d637573746f6d2d686561646572", "custom-key=custom-header|", 55),
        ("040c2f73616d706c652f70617468", ":path=/sample/path|", 0),
        ("100870617373776f726406736563726574", "password=secret|", 0),
        ("82", ":method=GET|", 0),
    ] {
        let mut decoder = Decoder::new();
        assert_eq!(lines(&mut decoder, &hex(block)).unwrap(), field);
        assert_eq!(decoder.table_bytes(), table_bytes);
    }
}

#[test]
fn requests_match_the_examples() {
    let host = ":authority=www.example.com";
    let expected = [
        (format!(":method=GET|:scheme=http|:path=/|{host}|"), 57),
        (format!(":method=GET|:scheme=http|:path=/|{host}|cache-control=no-cache|"), 110),
        (
            format!(":method=GET|:scheme=https|:path=/index.html|{host}|custom-key=custom-value|"),
            164,
        ),
    ];
    let plain = [
        "828684410f7777772e6578616d706c652e636f6d",
        "828684be58086e6f2d6361636865",
        "828785bf400a637573746f6d2d6b65790c637573746f6d2d76616c7565",
    ];
    let huffman = [
        "828684418cf1e3c2e5f23a6ba0ab90f4ff",
        "828684be5886a8eb10649cbf",
        "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf",
    ];
    check(Decoder::new(), plain, &expected);
    check(Decoder::new(), huffman, &expected);
}

#[test]
fn responses_with_evictions_match_the_examples() {
    let start = "cache-control=private|date=Mon, 21 Oct 2013 20:13";
    let location = "location=https://www.example.com";
    let end =
        "content-encoding=gzip|set-cookie=foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1";
    let expected = [
        (format!(":status=302|{start}:21 GMT|{location}|"), 222),
        (format!(":status=307|{start}:21 GMT|{location}|"), 222),
        (format!(":status=200|{start}:22 GMT|{location}|{end}|"), 215),
    ];
    let plain = [
        "4803333032580770726976617465611d4d6f6e2c203231204f637420323031332032303a31333a323120474d54\
         6e1768747470733a2f2f7777772e6578616d706c652e636f6d",
        "4803333037c1c0bf",
        "88c1611d4d6f6e2c203231204f637420323031332032303a31333a323220474d54c05a04677a69707738666f6f\
         3d4153444a4b48514b425a584f5157454f50495541585157454f49553b206d61782d6167653d333630303b2076\
         657273696f6e3d31",
    ];
    let huffman = [
        "488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f\
         0b97c8e9ae82ae43d3",
        "4883640effc1c0bf",
        "88c16196d07abe941054d444a8200595040b8166e084a62d1bffc05a839bd9ab77ad94e7821dd7f2e6c7b335df\
         dfcd5b3960d5af27087f3672c1ab270fb5291f9587316065c003ed4ee5b1063d5007",
    ];
    for blocks in [plain, huffman] {
        let mut decoder = Decoder::new();
        // The examples use a table of 256 bytes.
        lines(&mut decoder, &hex("3fe101")).unwrap();
        check(decoder, blocks, &expected);
    }
}

#[test]
fn every_huffman_symbol_is_decoded() {
    let mut text = Vec::new();
    huffman::decode(&hex(ALL_SYMBOLS), &mut text).unwrap();
    assert!(text.into_iter().eq(0..=255));
}

#[test]
fn invalid_blocks_are_rejected() {
    assert!(lines(&mut Decoder::new(), &hex("203fe11fbd")).is_ok());
    for (block, why) in [
        ("80", "index 0"),
        ("be", "index beyond the table"),
        ("7e00", "name beyond the table"),
        ("3fe21f", "table of 4,097 bytes"),
        ("8220", "size update after a field"),
        ("ff8080808000", "long integer"),
        ("0402ff", "truncated string"),
        ("048118", "padding of zeros"),
        ("0481ff", "padding of 8 bits"),
        ("0484ffffffff", "EOS"),
    ] {
        assert_eq!(lines(&mut Decoder::new(), &hex(block)), Err(INVALID), "{why}");
    }
}

#[test]
fn the_table_and_the_expansion_are_bounded() {
    let entry = |bytes: usize| {
        let mut block = vec![INCREMENTAL, 1, b'x'];
        write_string(&mut block, &vec![b'v'; bytes - 1]);
        block
    };
    let mut decoder = Decoder::new();
    for (bytes, table_bytes) in [(4_064, 4_096), (4_065, 0), (30_000, 0), (2_048, 2_080)] {
        lines(&mut decoder, &entry(bytes)).unwrap();
        assert_eq!(decoder.table_bytes(), table_bytes);
    }
    let most = EXPANSION_MAX_BYTES / 2_048;
    for count in [most, most + 1, 30_000] {
        assert_eq!(lines(&mut decoder, &vec![0xbe; count]).is_ok(), count == most);
    }
}

#[test]
fn encoded_fields_are_decoded() {
    for name in STATIC_NAMES.into_iter().chain(["x-other"]) {
        assert_eq!(static_index(name.as_bytes()).is_some(), name != "x-other", "{name}");
        for value in STATIC_VALUES.into_iter().chain([&*"v".repeat(127), &*"v".repeat(300)]) {
            let mut block = Vec::new();
            encode(&mut block, name.as_bytes(), value.as_bytes());
            assert_eq!(lines(&mut Decoder::new(), &block).unwrap(), format!("{name}={value}|"));
        }
    }
}

#[test]
fn garbage_causes_no_panic() {
    let mut prng = Prng::new(1);
    let mut decoder = Decoder::new();
    for _ in 0..20_000 {
        let mask = if prng.chance(1, 2) { 0xff } else { 0xc3 };
        let block: Vec<u8> = (0..prng.below(24)).map(|_| prng.next_u64() as u8 & mask).collect();
        let _ = decoder.decode(&block, &mut |_, _, _| {});
        let _ = huffman::decode(&block, &mut Vec::new());
        assert!(decoder.table_bytes() <= table::TABLE_MAX_BYTES);
    }
}
