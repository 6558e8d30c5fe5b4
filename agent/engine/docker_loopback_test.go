package engine

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestListensOnLoopback(t *testing.T) {
	const loopback6, any6 = "00000000000000000000000001000000", "00000000000000000000000000000000"
	table := func(addr, state string) *fstest.MapFile {
		line := "0: " + addr + " 00000000:0000 " + state + " 00000000:00000000 00:00000000 00000000 0 0 1 1\n"
		return &fstest.MapFile{Data: []byte("header\n" + line)}
	}
	loopback, otherPort := table("0100007F:0050", "0A"), table("0100007F:0051", "0A")

	for name, x := range map[string]struct {
		files fstest.MapFS
		want  bool
	}{
		"IPv4":          {fstest.MapFS{"net/tcp": loopback}, true},
		"IPv6":          {fstest.MapFS{"net/tcp": otherPort, "net/tcp6": table(loopback6+":0050", "0A")}, true},
		"any address":   {fstest.MapFS{"net/tcp": table("00000000:0050", "0A")}, false},
		"both":          {fstest.MapFS{"net/tcp": loopback, "net/tcp6": table(any6+":0050", "0A")}, false},
		"another port":  {fstest.MapFS{"net/tcp": otherPort}, false},
		"not listening": {fstest.MapFS{"net/tcp": table("0100007F:0050", "06")}, false},
		"unreadable":    {fstest.MapFS{"net/tcp": loopback, "net/tcp6": table("?", "0A")}, false},
		"exited":        {fstest.MapFS{}, false},
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, x.files); err != nil {
			t.Fatal(err)
		}

		if got := listensOnLoopback(dir, 80); got != x.want {
			t.Errorf("%s: listensOnLoopback = %t, want %t", name, got, x.want)
		}
	}
}
