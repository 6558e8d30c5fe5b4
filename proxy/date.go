package proxy

import (
	"net/http"
	"time"
)

// appendDate appends the Date field, which every response needs (RFC 9110, 6.6.1).
func appendDate(b []byte) []byte {
	b = append(b, "Date: "...)
	b = time.Now().UTC().AppendFormat(b, http.TimeFormat)
	return append(b, "\r\n"...)
}
