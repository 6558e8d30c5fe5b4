package ssh

import (
	"strings"
	"testing"
)

func FuzzTarget(f *testing.F) {
	for target, valid := range map[string]bool{
		"a": true, "root@a.example": true, "root@2001:db8::1": true, "ssh://me@a:2222": true,
		"": false, "-v": false, "a b": false, "root@a:22": false, "a\n": false,
	} {
		if err := CheckTarget(target); (err == nil) != valid {
			f.Errorf("checkTarget(%q) = %v, want valid = %t", target, err, valid)
		}
		f.Add(target)
	}
	f.Fuzz(func(t *testing.T, target string) {
		if CheckTarget(target) == nil && (target[0] == '-' || strings.ContainsAny(target, " \n'\"$`;|&")) {
			t.Errorf("%q is accepted", target)
		}
	})
}
