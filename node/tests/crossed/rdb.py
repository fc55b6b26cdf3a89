"""Reads as much of the RDB format as a backup of this test's keys has."""

import io

STRING, LIST, SET, HASH, SORTED_SET, EXPIRING_HASH = 0, 1, 2, 4, 5, 22
AUXILIARY, EXPIRY, DATABASE, END = 0xFA, 0xFC, 0xFE, 0xFF


def parse(content: bytes) -> dict[str, bytes | list[bytes]]:
    """The string, the elements or the names of the fields of each key."""
    file = io.BytesIO(content)

    def length() -> int:
        [first] = file.read(1)
        if first > 0x80:
            raise ValueError(f"a backup has the unknown encoding {first}")
        return first if first < 0x40 else (first & 0x3F) << 8 | file.read(1)[0] if first < 0x80 else int.from_bytes(file.read(4), "big")

    def string() -> bytes:
        return file.read(length())

    def element(kind: int) -> bytes:
        name = string()
        if kind in (HASH, EXPIRING_HASH):
            string()
        if kind in (SORTED_SET, EXPIRING_HASH):
            file.read(8)
        return name

    keys: dict[str, bytes | list[bytes]] = {}
    file.read(len("VALKEY080"))
    while (kind := file.read(1)[0]) != END:
        if kind == AUXILIARY:
            element(HASH)
        elif kind == EXPIRY:
            file.read(8)
        elif kind == DATABASE:
            length()
        elif kind in (STRING, LIST, SET, HASH, SORTED_SET, EXPIRING_HASH):
            name = string().decode()
            keys[name] = string() if kind == STRING else [element(kind) for _ in range(length())]
        else:
            raise ValueError(f"a backup has the unknown type {kind}")
    return keys
