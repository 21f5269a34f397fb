//! `cmsgpack` and `struct` with random and hostile input, compared with Redis.

use lua::Edition;

use crate::redis::compare;

/// Turns the results of a call into a text that is the same in Redis. Tables are sorted, because their order
/// may depend on addresses.
const SHOW: &str = "local function show(x)
    if type(x) == 'number' then return x ~= x and 'nan' or ('%.17g'):format(x) end
    if type(x) ~= 'table' then return type(x) .. tostring(x) end
    local parts = {} for k, v in pairs(x) do parts[#parts + 1] = show(k) .. '=' .. show(v) end
    table.sort(parts) return '{' .. table.concat(parts, ',') .. '}' end";

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }

    /// Up to `most` of the words, joined by a separator.
    fn some(&mut self, words: &[&str], most: usize, separator: &str) -> String {
        let chosen: Vec<&str> =
            (0..=self.below(most)).map(|_| words[self.below(words.len())]).collect();
        chosen.join(separator)
    }

    /// A literal of Lua. Most of its bytes are short lengths, or start values of MessagePack.
    fn bytes(&mut self, most: usize) -> String {
        let ranges =
            [0..3, 0..3, 0..256, 0x80..0x83, 0x90..0x94, 0xA0..0xA4, 0xC0..0xE0, 0xCA..0xD4];
        let escapes = (0..self.below(most)).map(|_| {
            let range = &ranges[self.below(ranges.len())];
            format!("\\{}", range.start + self.below(range.len()))
        });
        format!("'{}'", escapes.collect::<String>())
    }

    fn value(&mut self, depth: usize) -> String {
        let count = self.below(4);
        match self.below(if depth == 0 { 4 } else { 6 }) {
            0 => self.some(&["true", "false", "0.1", "-0.25", "1/0", "1e19"], 1, ""),
            1 => format!("2^{} - {count}", self.below(66)),
            2 => format!("{count} - 2^{}", self.below(66)),
            3 => self.bytes(40),
            4 => format!(
                "{{{}}}",
                Vec::from_iter((0..count).map(|_| self.value(depth - 1))).join(",")
            ),
            _ => format!("{{[{}] = {}}}", self.value(0), self.value(depth - 1)),
        }
    }
}

fn compare_calls(count: usize, mut call: impl FnMut(&mut Random) -> String) {
    let mut random = Random(1);
    let scripts = (0..count).map(|_| format!("{SHOW} return show{{pcall({})}}", call(&mut random)));
    compare(Edition::Second, scripts);
}

#[test]
fn random_values_are_packed_and_unpacked_alike() {
    compare_calls(2_000, |random| {
        let value = random.value(4);
        format!("function() local p = cmsgpack.pack({value}) return p, cmsgpack.unpack(p) end")
    });
}

#[test]
fn random_bytes_are_unpacked_or_refused_alike() {
    compare_calls(6_000, |random| {
        let function = random.some(&["unpack", "unpack_one", "unpack_limit"], 1, "");
        let data = random.bytes(24);
        format!("cmsgpack.{function}, {data}, {}, {}", random.below(3), random.below(3))
    });
}

#[test]
fn random_formats_have_the_same_effect() {
    // Redis extends the sign of `i0`, and of integers beyond `i8`, by a shift that C leaves undefined.
    let fields = Vec::from_iter(
        "b B h H l L T i I i1 i3 I5 i7 i8 I0 I9 I32 f d x s c c0 c3 < > ! !2 !4 !16 !3 z"
            .split(' '),
    );
    let values =
        ["0", "-1", "3", "255.9", "-70000", "2^53", "2^63", "-2^63", "1e30", "'12'", "'1234'"];
    compare_calls(9_000, |random| {
        let format = random.some(&fields, 5, "");
        match random.below(5) {
            0 => format!("struct.size, '{format}'"),
            1 | 2 => format!("struct.pack, '{format}', {}", random.some(&values, 8, ",")),
            _ => format!("struct.unpack, '{format}', {}, {}", random.bytes(60), random.below(5)),
        }
    });
}
