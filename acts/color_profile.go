package acts

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"hash/crc32"
	"io"
)

// maxProfileSize is the largest colour profile that fits in one JPEG segment. Camera profiles take
// a few hundred bytes. The larger ones are printer profiles, which describe inks.
const maxProfileSize = 1<<16 - 1 - 2 - 14

const (
	profileName   = "ICC_PROFILE\x00" // followed by the part number and count (ICC.1, B.4)
	pngHeaderSize = 8 + 25            // signature and IHDR
)

// readColorProfile returns the RGB colour profile of a photo. It returns nil if there is none or if
// it is sRGB, which browsers assume by default.
func readColorProfile(data []byte) (profile []byte) {
	visitJPEGSegments(data, func(marker byte, body []byte) {
		b, ok := bytes.CutPrefix(body, []byte(profileName))
		isProfileSegment := ok && marker == 0xe2
		if !isProfileSegment {
			return
		}
		if len(b) > 2 && b[0] == 1 && b[1] == 1 { // part 1 of 1
			profile = b[2:]
		}
	})

	visitChunks(data, func(kind string, data []byte) {
		switch kind {
		case "ICCP":
			profile = data
		case "iCCP":
			if _, packed, ok := bytes.Cut(data, []byte("\x00\x00")); ok { // skip the name and compression method
				profile = inflateProfile(packed)
			}
		}
	})

	const space, headerSize = 16, 128 // bytes
	if len(profile) <= headerSize || len(profile) > maxProfileSize || string(profile[space:space+4]) != "RGB " ||
		bytes.Contains(profile, []byte("sRGB")) {
		return nil
	}

	return profile
}

func inflateProfile(b []byte) []byte {
	z, err := zlib.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil
	}
	defer z.Close()
	out, err := io.ReadAll(io.LimitReader(z, maxProfileSize+1))
	if err != nil {
		return nil
	}
	return out
}

// embedColorProfile adds a colour profile to a JPEG or PNG.
func embedColorProfile(encoded, profile []byte) []byte {
	var b []byte
	at := 2 // after the JPEG start-of-image marker
	switch {
	case profile == nil:
		return encoded
	case encoded[0] == 0xff:
		b = binary.BigEndian.AppendUint16([]byte("\xff\xe2"), uint16(2+len(profileName)+2+len(profile)))
		b = append(append(append(b, profileName...), 1, 1), profile...)
	default:
		at = pngHeaderSize
		packed := bytes.NewBufferString("\x00\x00\x00\x00iCCPcolours\x00\x00")
		z := zlib.NewWriter(packed)
		z.Write(profile) // writing to memory cannot fail
		z.Close()
		b = packed.Bytes()
		binary.BigEndian.PutUint32(b, uint32(len(b)-8))
		b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b[4:]))
	}

	return bytes.Join([][]byte{encoded[:at], b, encoded[at:]}, nil)
}
