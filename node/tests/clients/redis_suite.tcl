# Fits the harness of Redis's tests to a server that is not Redis. It loads after the harness's own procedures.

# Commands that only prepare Redis's insides, with the answer that stands in. Outside a test, their error would end the unit.
set ::preparations {
    {^config get (hash|hll|list|z?set)-} {threshold 0}
    {^config set (hash|hll|list|stream|z?set)-} OK
    {^debug (quicklist-packed-threshold|set-disable-deny-scripts)} OK
}

# These tests expect one thread to serve all connections in order, and a push to serve blocked clients before it answers. Shoal
# promises neither, nor an order of keyspace events, so their commands keep a distance.
set ::racing {without arguments|multiple blocked|XREAD: key type changed|^(Linked|Circular|Self-referential|Keyspace notifications:) }

rename ::redis::__dispatch__raw__ ::redis::send_command
proc ::redis::__dispatch__raw__ {id method argv} {
    if {$method in {config debug}} {
        foreach {pattern answer} $::preparations {
            if {[regexp $pattern "$method $argv"]} {return $answer}
        }
    }
    if {[regexp $::racing $::cur_test]} {after 50}
    send_command $id $method $argv
}

# A test that waits for a reply in vain fails, so that its unit goes on.
rename ::redis::redis_read_reply ::redis::read_arrived_reply
proc ::redis::redis_read_reply {id fd} {
    if {[chan pending input $fd] == 0} {
        set timer [after 5000 {set ::has_arrived 0}]
        fileevent $fd readable {set ::has_arrived 1}
        vwait ::has_arrived
        after cancel $timer
        fileevent $fd readable {}
        if {!$::has_arrived} {fail "no reply arrives"}
    }
    read_arrived_reply $id $fd
}

# A test that fails leaves connections blocked, subscribed or within a transaction.
rename test run_test
proc test args {
    lassign [list $::num_failed $::redis::id] failed id
    uplevel 1 [list run_test {*}$args]
    if {$::num_failed == $failed || $::servers eq {}} return
    reconnect
    while {[incr id] < $::redis::id} {catch {::redis::redisHandle$id close}}
}
