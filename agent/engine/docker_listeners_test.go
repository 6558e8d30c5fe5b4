package engine

import (
	"net"
	"os"
	"testing"
	"testing/fstest"
)

func TestListenScope(t *testing.T) {
	const loopback6, any6 = "00000000000000000000000001000000", "00000000000000000000000000000000"
	table := func(addr, state string) *fstest.MapFile {
		line := "0: " + addr + " 00000000:0000 " + state + " 00000000:00000000 00:00000000 00000000 0 0 1 1\n"
		return &fstest.MapFile{Data: []byte("header\n" + line)}
	}
	loopback, otherPort := table("0100007F:0050", "0A"), table("0100007F:0051", "0A")

	for name, x := range map[string]struct {
		files fstest.MapFS
		want  listenScope
	}{
		"IPv4":          {fstest.MapFS{"net/tcp": loopback}, listensOnLoopback},
		"IPv6":          {fstest.MapFS{"net/tcp": otherPort, "net/tcp6": table(loopback6+":0050", "0A")}, listensOnLoopback},
		"any address":   {fstest.MapFS{"net/tcp": table("00000000:0050", "0A")}, listensOnNetwork},
		"both":          {fstest.MapFS{"net/tcp": loopback, "net/tcp6": table(any6+":0050", "0A")}, listensOnNetwork},
		"another port":  {fstest.MapFS{"net/tcp": otherPort}, listensNowhere},
		"not listening": {fstest.MapFS{"net/tcp": table("0100007F:0050", "06")}, listensNowhere},
		"unreadable":    {fstest.MapFS{"net/tcp": loopback, "net/tcp6": table("?:0050", "0A")}, listensNowhere},
		"exited":        {fstest.MapFS{}, listensNowhere},
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, x.files); err != nil {
			t.Fatal(err)
		}

		if got := readListenScope(dir, 80); got != x.want {
			t.Errorf("%s: scope = %d, want %d", name, got, x.want)
		}
	}
}

func TestListenerIsFoundAmongConnections(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	for range 50 {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}

	port := listener.Addr().(*net.TCPAddr).Port
	if got := readListenScope("/proc/self", port); got != listensOnLoopback {
		t.Errorf("scope = %d, want loopback", got)
	}
}
