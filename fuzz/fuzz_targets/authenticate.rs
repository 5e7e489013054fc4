//! The libFuzzer entry point for `pbft_fuzz_targets::authenticate`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| pbft_fuzz_targets::authenticate::run(data));
