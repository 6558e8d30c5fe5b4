package fsm

import (
	"regexp"
	"strconv"
)

// Percent is a share that is written with its sign, such as 5%. A bare number is invalid, because
// 0.5 could mean a half or half a percent.
type Percent string

var percentRE = regexp.MustCompile(`^\s*([0-9]{1,3}|[0-9]{0,3}\.[0-9]{1,6})\s*%\s*$`)

func (p Percent) number() (float64, bool) {
	m := percentRE.FindStringSubmatch(string(p))
	if m == nil {
		return 0, false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	return n, err == nil
}

// Normalized returns the canonical form of a valid percentage, and an invalid one unchanged.
func (p Percent) Normalized() Percent {
	if n, ok := p.number(); ok {
		return Percent(strconv.FormatFloat(n, 'f', -1, 64) + "%")
	}
	return p
}
