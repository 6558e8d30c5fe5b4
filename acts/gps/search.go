package gps

import (
	"bytes"
	"encoding/binary"
	"regexp"
)

// textPattern is a way to write a position. The literal finds candidates quickly, and the
// expression must match what follows it.
type textPattern struct {
	literal string
	follows *regexp.Regexp
}

var (
	assignedNumber = regexp.MustCompile(`^["']?\s*[=:>]\s*["']?[-+]?\d`)
	nmeaPosition   = regexp.MustCompile(`^[\d.]*,(A,)?\d{4}\.\d+,[NS],`)
	anything       = regexp.MustCompile(``)

	// iso6709 is how videos and sound files write a position: +52.5200+013.4050.
	iso6709 = regexp.MustCompile(`^[-+]\d{1,6}\.\d{2,}[-+]\d{1,7}\.\d{2,}([-+][\d.]+)?(CRS\w+)?/`)
)

var textPatterns = []textPattern{
	{"latitude", assignedNumber}, {"Latitude", assignedNumber}, {"LATITUDE", assignedNumber}, // XMP, JSON, subtitles
	{"ongitude", assignedNumber}, {"GPSCoordinates", assignedNumber},
	{"a\x00t\x00i\x00t\x00u\x00d\x00e\x00", regexp.MustCompile(`^[=>]\x00(["']\x00)?([-+]\x00)?\d`)}, // XMP in UTF-16
	{"lat=", regexp.MustCompile(`^["'][-+]?\d+\.\d`)},                                                // GPX
	{"<coordinates", assignedNumber}, {"<gx:coord", assignedNumber},                                  // KML
	{"geo.position", regexp.MustCompile(`^["'] content=["'][-+]?\d`)}, // HTML
	{"RMC,", nmeaPosition}, {"GGA,", nmeaPosition},
	{"LOCATION", regexp.MustCompile(`(?s)^.{1,16}[-+]\d+\.\d+[-+]\d+\.\d`)}, // Matroska, Ogg
	{"\xa9xyz", regexp.MustCompile(`(?s)^.{2,20}[-+]\d+\.\d+[-+]\d+\.\d`)},  // QuickTime
	{"GPS5l\x14", anything}, {"GPS9? ", anything}, // GoPro
	{"freeGPS ", anything},             // dashcams
	{"\x20\x0c\x9a\x66MDPM", anything}, // camcorders, inside the H.264 stream
}

// maxMatch bounds the work for each candidate, in bytes.
const maxMatch = 64

// containsPosition searches uncompressed data of any format.
func containsPosition(b []byte) bool {
	for _, p := range textPatterns {
		if anyOccurrence(b, []byte(p.literal), func(i int) bool {
			return p.follows.Match(section(b, uint64(i+len(p.literal)), maxMatch))
		}) {
			return true
		}
	}
	return containsISO6709(b) || containsGPSDirectory(b, binary.BigEndian) || containsGPSDirectory(b, binary.LittleEndian)
}

// anyOccurrence reports whether match accepts the offset of any occurrence of literal.
func anyOccurrence(b, literal []byte, match func(offset int) bool) bool {
	for offset := 0; ; offset++ {
		i := bytes.Index(b[offset:], literal)
		if i < 0 {
			return false
		}
		if offset += i; match(offset) {
			return true
		}
	}
}

func containsISO6709(b []byte) bool {
	match := func(i int) bool {
		return i+1 < len(b) && '0' <= b[i+1] && b[i+1] <= '9' && iso6709.Match(section(b, uint64(i), maxMatch))
	}
	return anyOccurrence(b, []byte("+"), match) || anyOccurrence(b, []byte("-"), match)
}

type byteOrder interface {
	binary.ByteOrder
	binary.AppendByteOrder
}

// areNeighbours reports whether two value offsets are close enough to be those of a latitude and
// its longitude. Matching only the tag, type and count is not enough, because those bytes occur by
// chance in the 16-bit samples of a dark picture.
func areNeighbours(order binary.ByteOrder, a, b []byte) bool {
	const valueSize, maxDistance = 24, 4096
	t := tiff{order: order}
	x, y := t.number(a), t.number(b)
	distance := max(x, y) - min(x, y)
	return a != nil && b != nil && valueSize <= distance && distance <= maxDistance
}

// containsGPSDirectory looks for EXIF's entry for a latitude, which is three fractions, next to
// the entry for its hemisphere or the one for the longitude. That works whichever format the
// EXIF data is wrapped in.
func containsGPSDirectory(b []byte, order byteOrder) bool {
	const ascii, rational, signedRational = 2, 5, 10
	const latitudeTag, destinationLatitudeTag = 2, 20
	for _, big := range []bool{false, true} { // BigTIFF
		size := 12
		if big {
			size = 20
		}

		entry := func(tag, kind uint16, count uint32) []byte {
			start := order.AppendUint16(order.AppendUint16(nil, tag), kind)
			if big {
				return order.AppendUint64(start, uint64(count))
			}
			return order.AppendUint32(start, count)
		}

		// valueAt returns the last field of the entry at i, or nil if it does not begin with start.
		valueAt := func(i int, start []byte) []byte {
			if i < 0 || i+size > len(b) || !bytes.HasPrefix(b[i:], start) {
				return nil
			}
			return b[i+len(start) : i+size]
		}

		for _, kind := range []uint16{rational, signedRational} {
			for _, tag := range []uint16{latitudeTag, destinationLatitudeTag} {
				hemisphere := entry(tag-1, ascii, 2)
				latitude := entry(tag, kind, 3)
				longitude := entry(tag+2, kind, 3)
				if anyOccurrence(b, latitude, func(i int) bool {
					offset := valueAt(i, latitude)
					return hasPrefix(valueAt(i-size, hemisphere), "N", "S", "n", "s") ||
						areNeighbours(order, offset, valueAt(i+size, longitude)) ||
						areNeighbours(order, offset, valueAt(i+2*size, longitude))
				}) {
					return true
				}
			}
		}
	}

	return false
}
