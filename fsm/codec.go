package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// MaxCommand limits an encoded command, in bytes. Raft sends an entry to each follower in one
// message; at 64 KiB it does not delay heartbeats.
const MaxCommand = 64 << 10

// ErrCorrupt means that a command was damaged on disk or in transit.
var ErrCorrupt = errors.New("corrupt command")

// ErrUnknownCommand means that a newer release wrote the command. The node must
// stop and be upgraded; skipping it would make this node diverge.
var ErrUnknownCommand = errors.New("unknown command: upgrade this node")

// headerLen is the size of the kind, version, CRC-32C and timestamp, in bytes.
const headerLen = 1 + 1 + 4 + 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the log entry for c: kind, version, CRC-32C of everything else, timestamp in
// milliseconds (all big-endian), and the body as JSON.
func Encode(stamp int64, c Command) ([]byte, error) {
	body, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode command %d: %w", c.Kind(), err)
	}
	if headerLen+len(body) > MaxCommand {
		return nil, fmt.Errorf("command %d is %d bytes long; at most %d are allowed: make the spec smaller",
			c.Kind(), headerLen+len(body), MaxCommand)
	}
	b := make([]byte, headerLen, headerLen+len(body))
	b[0], b[1] = byte(c.Kind()), formats[c.Kind()].version
	binary.BigEndian.PutUint64(b[6:], uint64(stamp))
	b = append(b, body...)
	binary.BigEndian.PutUint32(b[2:], checksum(b))
	return b, nil
}

func checksum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:2], castagnoli), castagnoli, b[6:])
}

// VerifyChecksum returns ErrCorrupt if an encoded command is damaged. It costs far less than Decode.
func VerifyChecksum(b []byte) error {
	if len(b) < headerLen || len(b) > MaxCommand {
		return fmt.Errorf("%w: %d bytes long", ErrCorrupt, len(b))
	}
	if got, want := binary.BigEndian.Uint32(b[2:]), checksum(b); got != want {
		return fmt.Errorf("%w: checksum is %08x, expected %08x", ErrCorrupt, got, want)
	}
	return nil
}

// Decode reads what Encode wrote. It never panics; any other bytes give
// ErrCorrupt or ErrUnknownCommand.
func Decode(b []byte) (stamp int64, c Command, err error) {
	if err := VerifyChecksum(b); err != nil {
		return 0, nil, err
	}

	f := formats[b[0]]
	if f.decode == nil || b[1] > f.version {
		return 0, nil, fmt.Errorf("%w: kind %d version %d", ErrUnknownCommand, b[0], b[1])
	}
	if c, err = f.decode(b[headerLen:]); err == nil {
		err = checkSupportedLevel(c)
	}
	return int64(binary.BigEndian.Uint64(b[6:])), c, err
}

// decodeAs decodes a body strictly. An unknown key was written by a newer release and must not be
// dropped silently.
func decodeAs[C Command](body []byte) (Command, error) {
	var c C
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(&c); err != nil {
		return nil, fmt.Errorf("%w: kind %d: %w", ErrCorrupt, c.Kind(), err)
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("%w: kind %d: unexpected data after the body", ErrCorrupt, c.Kind())
	}
	return c, nil
}
