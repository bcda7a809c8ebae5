//! Runs Espalier's parsers on arbitrary input, for `cargo fuzz` and for property tests.
//!
//! Invariant: a [`Target`] panics if its parser panics, returns something inconsistent, or needs
//! more memory than the length of the input justifies.
//!
//! A fuzzer seldom repeats a piece of its input thousands of times, but that is what shows
//! amplification. So `^N*PIECE^` in an input stands for N copies of PIECE.
//!
//! The parsers of STUN, CMCD, sites and patterns are private to large crates. Their files are
//! included here, so that these crates need not be compiled.

mod cmcd;
mod frames;
mod hls;
mod mp4;
mod mpd;
mod patterns;
mod sites;
mod stun;

use allocation_counter::{AllocationInfo, measure};

/// The longest input after its repetitions are written out, in bytes.
const MAX_INPUT: usize = 1 << 18;
/// How many times its limit a parser may allocate and free again. Quadratic work usually allocates
/// too, and bytes can be counted exactly, unlike time.
const TURNOVER: u64 = 8;
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// Events of CMCD.
pub const CMCD: Target = Target { run: cmcd::run, base: 64 * KIB, per_byte: 256 };
/// Frames, bundles and statements.
pub const FRAMES: Target = Target { run: frames::run, base: 64 * KIB, per_byte: 512 };
/// HLS playlists: parsing, delta updates, rewriting and rendering.
pub const HLS: Target = Target { run: hls::run, base: 8 * MIB, per_byte: 2_048 };
/// The boxes of MP4.
pub const MP4: Target = Target { run: mp4::run, base: 4 * KIB, per_byte: 8 };
/// MPDs, and the playlists that are made of them.
pub const MPD: Target = Target { run: mpd::run, base: 16 * MIB, per_byte: 256 };
/// The URL patterns of `[on_demand]`.
pub const PATTERNS: Target = Target { run: patterns::run, base: 64 * KIB, per_byte: 128 };
/// The CSV file of sites.
pub const SITES: Target = Target { run: sites::run, base: 64 * KIB, per_byte: 256 };
/// STUN requests.
pub const STUN: Target = Target { run: stun::run, base: 64 * KIB, per_byte: 0 };

/// A parser with what consumes its output, and the memory that they may hold at one time.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    run: fn(&[u8]),
    /// The bytes for any input, and the bytes for each byte of the input.
    base: u64,
    per_byte: u64,
}

impl Target {
    /// Runs the parser on an input with repetitions, and returns what it has allocated.
    ///
    /// # Panics
    /// If the parser fails, or exceeds its limits.
    pub fn check(&self, input: &[u8]) -> AllocationInfo {
        let input = repeated(input);
        let used = measure(|| (self.run)(&input));
        let length = input.len();
        let limit = self.base + self.per_byte * input.len() as u64;
        assert!(used.bytes_max <= limit, "{length} bytes take {} at once", used.bytes_max);
        assert!(used.bytes_total <= TURNOVER * limit, "{length} bytes take {}", used.bytes_total);
        used
    }
}

/// Writes out the repetitions of an input, as far as they fit.
fn repeated(input: &[u8]) -> Vec<u8> {
    let mut all = Vec::new();
    let mut room = MAX_INPUT.saturating_sub(input.len());
    for piece in input.split(|byte| *byte == b'^') {
        let (count, piece) = repetition(piece).unwrap_or((1, piece));
        let count = count.min(1 + room / piece.len().max(1));
        room -= count.saturating_sub(1) * piece.len();
        all.extend(piece.repeat(count));
    }
    all
}

/// Parses `N*PIECE`.
fn repetition(text: &[u8]) -> Option<(usize, &[u8])> {
    let (digits, rest) = text.split_at(text.iter().position(|byte| !byte.is_ascii_digit())?);
    Some((str::from_utf8(digits).ok()?.parse().ok()?, rest.strip_prefix(b"*")?))
}

/// Defines the program of a target. Without libFuzzer, it checks the files that it is given.
#[macro_export]
macro_rules! program {
    ($target:path) => {
        #[cfg(fuzzing)]
        libfuzzer_sys::fuzz_target!(|input: &[u8]| {
            $target.check(input);
        });

        #[cfg(not(fuzzing))]
        fn main() -> std::io::Result<()> {
            for path in std::env::args().skip(1) {
                let used = $target.check(&std::fs::read(&path)?);
                eprintln!("{path}: {} bytes at once, {} in all", used.bytes_max, used.bytes_total);
            }
            Ok(())
        }
    };
}
