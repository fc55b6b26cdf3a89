"""Sends the same random commands on strings to Shoal and to Redis or Valkey, and prints where they differ.

    differential.py [--rounds N] [--seed N] SHOAL_PORT PEER_PORT...

All servers listen on 127.0.0.1. Peers differ from each other in corners, so Shoal has to agree with one of them. Half of the
rounds are transactions, in which Shoal runs plain commands by other code. Only keys that begin with {differential} change.
"""

import argparse
import random
import socket
import sys

KEYS = ["{differential}" + name for name in "abc"]
EXTREMES = [2**63 - 1, -(2**63), "x", "", "01"]
# Instants, whose answers do not depend on the moment. Floats are binary fractions, which long doubles add exactly.
WORDS = {
    "key": KEYS,
    "value": ["", "0", "7", "-3", "1.5", "text", "\xff" * 19, "\0" * 17 + "\x10", " 1"],
    "number": [*range(-20, 20), -200, 70, 127, 128, 255, *EXTREMES],
    "offset": [*range(20), 63, 64, 150, -1, "x"],
    "float": ["1", "-0.25", "2.5e2", ".5", "+3.", "inf", "nan", "1 ", ""],
    "at": [4_000_000_000, 4_000_000_001, 4_100_000_000, 1, 0, "x"],
    "bit": [0, 1, 0, 1, 2, "x"],
    "unit": ["BIT", "BYTE", "bit", "x"],
    "type": ["i1", "u1", "i5", "u8", "i8", "u63", "i64", "u64"],
    "place": [0, 1, 7, 30, "#0", "#2", -1],
    "mode": ["WRAP", "SAT", "FAIL", "SAT", "FAIL", "x"],
    "field": ["GET type place", "SET type place number", "INCRBY type place number", "OVERFLOW mode"],
    "option": ["NX", "XX", "GET", "IFEQ value", "KEEPTTL", "EXAT at", "PERSIST"],
    "condition": ["NX", "XX", "GT", "LT"],
    "operator": ["AND", "OR", "XOR", "NOT", "x"],
}
# A command may end before each comma.
COMMANDS = """SET key value , option , option , option; SETNX key value; GETSET key value; GETDEL key; DELIFEQ key value
MSET key value , key value; MSETNX key value , key value; APPEND key value; SETRANGE key offset value; STRLEN key
GETRANGE key number number; GETEX key , option; INCR key; DECR key; INCRBY key number; DECRBY key number
INCRBYFLOAT key float; SETBIT key offset bit; GETBIT key offset; BITCOUNT key , number number , unit
BITPOS key bit , number , number , unit; BITOP operator key key , key; BITFIELD key field , field , field
BITFIELD key OVERFLOW mode field field; BITFIELD_RO key , field; COPY key key , REPLACE; RENAME key key; RENAMENX key key
DEL key , key; EXISTS key , key; TYPE key; EXPIREAT key at , condition , condition; PERSIST key; EXPIRETIME key
""".strip().replace("\n", "; ").split("; ")


def draw(pattern):
    words = []
    for word in pattern.split():
        if word == ",":
            if random.random() < 0.3:
                break
        elif word in ("field", "option"):
            words += draw(random.choice(WORDS[word]))
        else:
            words.append(str(random.choice(WORDS.get(word, [word]))))
    return words


class Server:
    def __init__(self, port):
        self.stream = socket.create_connection(("127.0.0.1", port)).makefile("rwb")

    def ask(self, *commands):
        for words in commands:
            text = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
            self.stream.write(text.encode("latin-1"))
        self.stream.flush()
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.stream.readline().decode("latin-1").rstrip()
        if line[0] not in "$*" or line[1:] == "-1":
            return line
        size = int(line[1:])
        return self.stream.read(size + 2)[:-2] if line[0] == "$" else [self.reply() for _ in range(size)]

    def round(self, setup, command, is_transaction):
        """The answer to the command, and the keys afterwards."""
        self.ask(*setup)
        if is_transaction:
            _, queued, _, answers = self.ask(["MULTI"], command, ["EXISTS", *KEYS], ["EXEC"])
            answer = answers[0] if queued == "+QUEUED" else queued
        else:
            [answer] = self.ask(command)
        return answer, self.ask(["MGET", *KEYS], *(["PEXPIRETIME", key] for key in KEYS))


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--rounds", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("ports", type=int, nargs="+")
    options = parser.parse_args()
    random.seed(options.seed)
    servers, differences = [Server(port) for port in options.ports], 0
    for turn in range(options.rounds):
        setup = [["DEL", *KEYS], *(draw("SET key value , EXAT 4000000001") for _ in KEYS)]
        command = draw(random.choice(COMMANDS))
        ours, *theirs = (server.round(setup, command, turn % 2) for server in servers)
        if ours not in theirs:
            differences += 1
            print(command, f"after {setup[1:]}", ours, *theirs, sep="\n    ")
    print(f"{differences} of {options.rounds} rounds differ")
    sys.exit(differences > 0)


main()
