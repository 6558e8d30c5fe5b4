package http1

import (
	"encoding/binary"
	"math/bits"
	"strings"
	"unsafe"
)

// Byte classes. They allow only what RFC 9110 and RFC 9112 allow.

const (
	isToken     = 1 << iota // methods and field names (RFC 9110, 5.6.2)
	isTarget                // request targets: visible ASCII, except what no URI contains
	isHost                  // Host: reg-name, IP-literal and port (RFC 3986, 3.2.2)
	isID                    // client-supplied request IDs
	isPlainName             // field names that no server confuses with another
)

var byteClasses = func() (t [256]byte) {
	set := func(class byte, s string) {
		for i := range len(s) {
			t[s[i]] |= class
		}
	}
	const alnum = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	set(isToken, alnum+"!#$%&'*+-.^_`|~")
	set(isTarget, alnum+"!$%&'()*+,-./:;=?@_~[]|^`{}\"<>\\")
	set(isHost, alnum+"-._~!$&'()*+,;=:[]%")
	set(isID, alnum+"-._:=+/")
	set(isPlainName, alnum+"-")
	return t
}()

func allInClass(b []byte, class byte) bool {
	for _, c := range b {
		if byteClasses[c]&class == 0 {
			return false
		}
	}
	return true
}

// validFieldValue reports whether b has no control bytes other than tab. It checks eight bytes at a
// time.
func validFieldValue(b []byte) bool {
	const ones = 0x0101010101010101
	for len(b) >= 8 {
		x := binary.LittleEndian.Uint64(b)
		low := (x - ones*0x20) &^ x & (ones * 0x80) // any byte below 0x20
		del := x ^ ones*0x7f
		if low|((del-ones)&^del&(ones*0x80)) != 0 {
			break
		}
		b = b[8:]
	}
	for _, c := range b {
		if isForbiddenControl(c) {
			return false
		}
	}
	return true
}

// isForbiddenControl reports whether c is a control byte other than tab.
func isForbiddenControl(c byte) bool { return (c < ' ' && c != '\t') || c == 0x7f }

// TrimOWS removes leading and trailing spaces and tabs.
func TrimOWS(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t') {
		b = b[1:]
	}
	for len(b) > 0 && (b[len(b)-1] == ' ' || b[len(b)-1] == '\t') {
		b = b[:len(b)-1]
	}
	return b
}

// EqualFold reports whether b equals s, ignoring ASCII case. s must be lower case.
func EqualFold[T []byte | string](b T, s string) bool {
	if len(b) != len(s) {
		return false
	}
	for i := range len(s) {
		c := b[i]
		if c >= 'A' && c <= 'Z' {
			c |= 0x20
		}
		if c != s[i] {
			return false
		}
	}
	return true
}

// parseDecimal parses a number such as a Content-Length. It accepts 1 to 18 digits, so the result
// is below 2^62.
func parseDecimal(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 18 {
		return 0, false
	}
	var n int64
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, true
}

func appendHex(b []byte, n uint64) []byte {
	const digits = "0123456789abcdef"
	for i := max(bits.Len64(n)-1, 0) / 4; i >= 0; i-- {
		b = append(b, digits[n>>(4*i)&15])
	}
	return b
}

// escapesValid reports whether every % in b starts a valid percent-encoding.
func escapesValid(b []byte) bool {
	for i, c := range b {
		if c == '%' && (i+2 >= len(b) || unhex(b[i+1]) < 0 || unhex(b[i+2]) < 0) {
			return false
		}
	}
	return true
}

// PercentDecode decodes percent-encoding and leaves invalid escapes unchanged.
func PercentDecode(p string) string {
	if !strings.Contains(p, "%") {
		return p
	}
	var b strings.Builder
	for i := 0; i < len(p); i++ {
		if p[i] == '%' && i+2 < len(p) && unhex(p[i+1]) >= 0 && unhex(p[i+2]) >= 0 {
			b.WriteByte(byte(unhex(p[i+1])<<4 | unhex(p[i+2])))
			i += 2
			continue
		}
		b.WriteByte(p[i])
	}
	return b.String()
}

func unhex(c byte) int {
	switch {
	case c >= '0' && c <= '9':
		return int(c - '0')
	case c >= 'a' && c <= 'f':
		return int(c-'a') + 10
	case c >= 'A' && c <= 'F':
		return int(c-'A') + 10
	}
	return -1
}

// unsafeString returns b as a string without copying. It is valid only until b is modified.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// unsafeBytes returns s as a slice without copying. It must not be modified.
func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// IsToken reports whether s is a token, such as a method or a field name.
func IsToken(s string) bool { return s != "" && allInClass(unsafeBytes(s), isToken) }
