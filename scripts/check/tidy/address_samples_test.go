package tidy

import (
	"testing"
	"testing/fstest"
)

// addressSample returns a test file whose function has this body, which starts on line 4.
func addressSample(body string) string {
	return "package a\n" +
		`import ("fmt"; "math/rand/v2"; crand "crypto/rand"; "net"; "net/http"; "net/http/httptest"; "os")` +
		"\nfunc a() {\n" + body + "\n}\nconst metrics = \"localhost:7483\"\n"
}

func TestAddressRulesTellReservedFromUnreserved(t *testing.T) {
	const listen = `l, err := net.Listen("tcp", "127.0.0.1:0"); `
	for _, c := range []struct {
		find               func(*sourceTree) []finding
		rejected, accepted []string
	}{
		{checkFixedAddresses, []string{
			`start("127.0.77.1")`,
			`start("--addr=127.19.255.9:80")`,
			`start(fmt.Sprint("127.1.0.", i))`,
			`net.Listen("tcp", ":8080")`,
			`net.Listen("tcp", metrics)`,
			`config.Listen(ctx, "tcp", "0.0.0.0:443")`,
			`ip := "127.0.0.2"; net.ListenPacket("udp", net.JoinHostPort(ip, "53"))`,
			`http.Get("http://" + metrics + "/metrics")`,
		}, []string{
			`want := "127.0.0.1:7480"`,
			`version := "1.127.3.4.5"`,
			`network.Host("127.0.0.66").Listen("127.0.0.66:7480")`,
			`net.Listen("tcp", "127.0.0.1:0")`,
			`net.Dial("tcp", "127.0.0.1:1")`,
			`net.Listen("tcp", testutil.ReserveNetwork()+".1:7480")`,
			`metrics := testutil.ReserveAddr(); net.Listen("tcp", metrics)`,
		}},
		{checkGuessedAddresses, []string{
			`ip := fmt.Sprintf("127.%d.%d.1", 20+os.Getpid()%200, n)`,
			`pid := os.Getpid(); port := pid%1000 + 9000`,
			`port := 20000 + rand.IntN(10000)`,
			`subnet := fmt.Sprintf("10.%d.%d.", 200+rand.IntN(50), rand.IntN(256))`,
			`crand.Read(id[:]); ip := fmt.Sprintf("127.%d.%d.%d", id[0], id[1], id[2])`,
			`n := rand.IntN(250); ip := "127.0.0." + strconv.Itoa(n)`,
			`ip := net.IPv4(127, 0, 0, byte(rand.Uint32()))`,
		}, []string{
			`image := fmt.Sprintf("test:%d-%08x", os.Getpid(), rand.Uint32())`,
			`r := rand.New(rand.NewPCG(1, 2)); ip := fmt.Sprintf("10.0.0.%d", r.IntN(250))`,
			`ip := fmt.Sprintf("10.0.0.%d", i)`,
			`addr := fmt.Sprint("127.0.0.1:", testutil.ReservePort())`,
		}},
		{checkReleasedPorts, []string{
			listen + `defer l.Close(); return l.Addr().String()`,
			listen + `defer l.Close(); port := l.Addr().(*net.TCPAddr).Port; return port`,
			listen + `addr := l.Addr().String(); l.Close(); start(addr)`,
			listen + `l.Close(); start(l.Addr())`,
			`for range n { ` + listen + `defer l.Close(); all = append(all, l.Addr()) }; return all`,
			`l, _ := net.ListenTCP("tcp", &net.TCPAddr{}); l.Close(); start(l.Addr())`,
			`s := httptest.NewServer(nil); s.Close(); get(s.URL)`,
		}, []string{
			listen + `defer l.Close(); get(l.Addr())`,
			listen + `t.Cleanup(func() { l.Close() }); return l.Addr().String()`,
			listen + `get(l.Addr()); l.Close(); wait()`,
			listen + `defer l.Close(); conn, err := net.Dial("tcp", l.Addr().String()); return conn, err`,
			listen + `socket, err := l.(*net.TCPListener).File(); l.Close(); start(socket, l.Addr())`,
			`l, err := net.Listen("tcp", testutil.ReserveAddr()); l.Close(); start(l.Addr())`,
		}},
	} {
		for want, bodies := range [][]string{c.accepted, c.rejected} {
			for _, body := range bodies {
				sample := &fstest.MapFile{Data: []byte(addressSample(body))}
				files, err := readTree(fstest.MapFS{"scripts/test/e2e/a_test.go": sample, "agent/a.go": sample}, nil)
				if err != nil {
					t.Fatal(err)
				}
				if found := c.find(files); len(found) != want {
					t.Errorf("%s: found %q, want %d findings", body, found, want)
				}
			}
		}
	}
}
