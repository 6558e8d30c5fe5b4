package network

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"orch/agent/host/systemd"
	"orch/proxy"
)

func TestListenAllRefusesThePortOfAnotherServer(t *testing.T) {
	other, err := proxy.ListenWith(t.Context(), ":0", setReusePort)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	addr := fmt.Sprint("127.0.0.1:", other.Addr().(*net.TCPAddr).Port)
	if _, err := ListenOnAll(nil, addr); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("ListenOnAll = %v, want %v", err, syscall.EADDRINUSE)
	}
}

func TestListenAllSharesTheSocketUnitsPortWithServiceAddresses(t *testing.T) {
	config := net.ListenConfig{}
	config.SetMultipathTCP(false) // like systemd
	unit, err := config.Listen(t.Context(), "tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer unit.Close()
	file, err := unit.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	port := unit.Addr().(*net.TCPAddr).Port
	public, err := ListenOnAll(systemd.Sockets{file}, fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	defer public.Close()
	service, err := proxy.ListenWith(t.Context(), fmt.Sprint("127.0.0.2:", port), setReusePort)
	if err != nil {
		t.Fatalf("listen on a service address: %v", err)
	}
	service.Close()
}
