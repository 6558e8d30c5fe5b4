package container

import "testing"

func TestForwardArguments(t *testing.T) {
	for args, want := range map[[2]string]portForward{
		{"db", "5432"}: {"db", 0, 5432, 5432}, {"db/2", "0:5432"}: {"db", 2, 0, 5432},
		{"db", "0"}: {}, {"db", "65536"}: {}, {"db", "0.0.0.0:1:2"}: {}, {"db", ":1"}: {}, {"db/0", "1"}: {}, {"db/", "1"}: {}, {"/1", "1"}: {},
	} {
		got, err := parseForward(args[0], args[1])
		if (err == nil) != (want != portForward{}) || err == nil && got != want {
			t.Errorf("%q = %+v, %v; want %+v", args, got, err, want)
		}
	}
}

func FuzzParseForward(f *testing.F) {
	f.Add("db/2", "15432:5432")
	f.Fuzz(func(t *testing.T, target, ports string) {
		got, err := parseForward(target, ports)
		if err == nil && (got.service == "" || got.number < 0 || got.port < 1 || max(got.port, got.local) > 65535) {
			t.Errorf("%q %q = %+v, want an error", target, ports, got)
		}
	})
}
