"""Runs on CPython and on MicroPython: the codec refuses each of these bodies, and none with another error."""

from micro.codec import END, MAX_ROWS, Malformed, unpack

BODIES = (
    b"",
    END + END,
    b"\x92\x0c\x01",  # no end
    b"\x92\x0c" + END,
    b"\x93\x0c\x01\x01" + END,  # a field too many
    b"\x90" + END,
    b"\x92\x13\x01" + END,  # kind 19
    b"\x92\xc3\x01" + END,
    b"\x94\x7e\xc0\xc4\x00\x01" + END,  # a request without a number
    b"\x94\x7e\x01\xc0\x01" + END,  # a request without a command
    b"\x92\x0c\x91\x01" + END,  # nested
    b"\x92\x0c\xff" + END,  # negative
    b"\x93\x7e\x01\xc6\xff\xff\xff\xff" + END,  # 4 GB of bytes
    b"\x93\x7e\x01\xc4\x02" + END,
    b"\x92\x0c\xcf\x01" + END,
    b"\x94\x7f\x01\xd9\x01\xff\xc0" + END,  # no UTF-8
    b"\x96\x05\x01\x00\x00\x00\xce\xff\xff\xff\xff" + END,  # 4 billion entries
    b"\x96\x05\x01\x00\x00\x00\x01\x94\x01\x01\x01\xc4\x00" + END,  # an entry with 4 fields
    b"\x9a\x0a\x01\x01\x01\x00\x05\x00\x00\xc4\x00\xc2" + END,  # a number as configuration
    b"\x9a\x0a\x01\x01\x01\x00\xc4\x011\x00\x00\xc4\x00\xc2" + END,  # no configuration
    b"\x92\x0c\x01" * (MAX_ROWS + 1) + END,
)


def main():
    count = 0
    for body in BODIES:
        try:
            print("read:", body, unpack(body, 0, "a", (0, 0)))
        except Malformed:
            count += 1
    print(count, "are malformed")


if __name__ == "__main__":
    main()
