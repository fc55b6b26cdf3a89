# Turns of redis-benchmark, for the scripts that compare single commands. Sourced after redis.sh.
# shellcheck shell=bash

# What redis-benchmark is started by, such as taskset.
generator=()

# Takes a port, a count, and options with a command. Prints requests a second, p99 and the longest wait in ms.
# An error of the server ends it.
count() {
    # shellcheck disable=SC2086
    "${generator[@]}" redis-benchmark -p "$1" -n "$2" --csv $3 | tail -n 1 | tr -d '"' | awk -F, '{ print $2, $7, $8 }'
}

# The same, after the microseconds of processor time that each request takes the further arguments.
measure() {
    local before result
    before=$(ticks "${@:4}")
    result=$(count "$1" "$2" "$3")
    awk "BEGIN { print ($(ticks "${@:4}") - $before) * 10000 / $2, \"$result\" }"
}

# The median of an expression of awk over the turns, with its range.
median() {
    awk "{ print $2 }" "$WORK/turns" | sort -g |
        awk -v f="$1" '{ v[NR] = $1 } END { printf " " f " (" f " to " f ") |", v[int((NR + 1) / 2)], v[1], v[NR] }'
}
