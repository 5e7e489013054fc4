//! The libFuzzer entry point for `pbft_fuzz_targets::program_lines`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| pbft_fuzz_targets::program_lines::run(data));
