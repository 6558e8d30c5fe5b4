package testutil

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestReservationsHoldInAllProcesses(t *testing.T) {
	const variable = "ORCH_TEST_RESERVED"
	reserved := strings.Fields(os.Getenv(variable))
	isChild := len(reserved) > 0
	if !isChild {
		reserved = []string{ReserveNetwork(), strconv.Itoa(ReservePort()), ReserveSubnet()}
	}
	for i, kind := range []string{"network", "port", "subnet"} {
		if tryReserve(kind, reserved[i]) {
			t.Errorf("%s %s was reserved twice", kind, reserved[i])
		}
	}
	if isChild {
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+strings.Join(reserved, " "))
	if out, err := child.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("second process: %v: %s", err, out)
	}
}

func TestReservedAddrRefusesConnectionsUntilItIsBound(t *testing.T) {
	addr := ReserveAddr()
	if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial %s: %v, want a refused connection", addr, err)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}

func TestWhatIsInUseIsNotReserved(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	for _, port := range []int{tcp.Addr().(*net.TCPAddr).Port, udp.LocalAddr().(*net.UDPAddr).Port} {
		if tryReservePort(port) {
			t.Errorf("port %d was reserved although it is bound", port)
		}
	}
	if tryReserveSubnet("127.0.0") {
		t.Error("the subnet of the loopback interface was reserved")
	}
}

func TestPickFindsTheLastCandidate(t *testing.T) {
	for want := range 5 {
		if got := pick("number", 5, func(i int) bool { return i == want }); got != want {
			t.Errorf("pick = %d, want %d", got, want)
		}
	}
}
