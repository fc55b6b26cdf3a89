#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| shoal_node_frontend::fuzzing::resp_parser(data));
