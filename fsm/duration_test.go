package fsm

import "testing"

// Days are written back as hours, which every release reads.
func TestDurationAcceptsWholeDays(t *testing.T) {
	for text, want := range map[string]string{"1d": "24h0m0s", "65535d": "1572840h0m0s", "90s": "1m30s", "d": "", "-1d": "", "1.5d": "", "1d2h": "", "65536d": ""} {
		var d Duration
		err := d.UnmarshalText([]byte(text))
		if got, _ := d.MarshalText(); (err != nil) != (want == "") || err == nil && string(got) != want {
			t.Errorf("%s is read as %s, %v; want %q", text, got, err, want)
		}
	}
}
