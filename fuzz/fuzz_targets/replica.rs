//! The libFuzzer entry point for `pbft_fuzz_targets::replica`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| pbft_fuzz_targets::replica::run(data));
