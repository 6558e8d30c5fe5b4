package appspec

import (
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"

	"orch/fsm/lazyregexp"
)

// Duration is a time.Duration written as text ("2m", "750ms") in specs.
type Duration time.Duration

// MarshalText writes d as time.Duration prints it.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// FormatDuration writes d as people write it in a spec: 31d, 36h, 2m or 1m30s.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d > day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return zeroUnitsReplacer.Replace(d.String())
}

var zeroUnitsReplacer = strings.NewReplacer("h0m0s", "h", "m0s", "m")

// UnmarshalText reads what time.ParseDuration reads, or a number of days such as 7d.
func (d *Duration) UnmarshalText(b []byte) error {
	text := string(b)
	if number, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			text = fmt.Sprintf("%dh", 24*days)
		}
	}
	v, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("invalid duration %q: expected a value such as 2m, 30s or 750ms", b)
	}
	*d = Duration(v)
	return nil
}

// Percent is a share that is written with its sign, such as 5%. A bare number is invalid, because
// 0.5 could mean a half or half a percent.
type Percent string

var percentRE = lazyregexp.New(`^\s*([0-9]{1,3}|[0-9]{0,3}\.[0-9]{1,6})\s*%\s*$`)

// Number returns 5 for "5%", and false for a text that is no percentage.
func (p Percent) Number() (float64, bool) {
	m := percentRE.FindStringSubmatch(string(p))
	if m == nil {
		return 0, false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	return n, err == nil
}

// Normalized returns the canonical form of a valid percentage, and an invalid one unchanged.
func (p Percent) Normalized() Percent {
	if n, ok := p.Number(); ok {
		return Percent(strconv.FormatFloat(n, 'f', -1, 64) + "%")
	}
	return p
}

// Size is a number of bytes as Docker writes it: 256m, 1gb, 1.5GiB or 1048576.
type Size string

// Bytes returns 0 for a size that is empty, invalid or out of range.
func (s Size) Bytes() int64 {
	n, err := units.RAMInBytes(string(s))
	if err != nil || n < minShmSize || n > maxShmSize {
		return 0
	}
	return n
}

// Normalized returns the canonical form of a size. An invalid size is returned unchanged.
func (s Size) Normalized() Size {
	n := s.Bytes()
	if n == 0 {
		return s
	}
	unit := ""
	for _, next := range []string{"k", "m", "g"} {
		if n%1024 == 0 {
			n, unit = n/1024, next
		}
	}
	return Size(strconv.FormatInt(n, 10) + unit)
}

// FileMode is a file's permissions in octal: 0640, 0o640 or 640.
type FileMode string

// Perm returns 0 for a mode that is empty or invalid, or does not let the owner read.
func (m FileMode) Perm() fs.FileMode {
	n, err := strconv.ParseUint(strings.TrimPrefix(string(m), "0o"), 8, 9)
	if err != nil || n&0o400 == 0 {
		return 0
	}
	return fs.FileMode(n)
}

// Normalized returns the canonical form of a mode. An invalid mode is returned unchanged.
func (m FileMode) Normalized() FileMode {
	if m.Perm() == 0 {
		return m
	}
	return FileMode(fmt.Sprintf("%04o", m.Perm()))
}
