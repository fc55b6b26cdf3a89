#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| shoal_node_frontend::fuzzing::memcached_requests(data));
