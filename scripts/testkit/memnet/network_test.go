package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

const clientIP, serverIP, serverAddr = "10.0.0.1", "10.0.0.2", "10.0.0.2:80"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connectPair(n *Network) (client, server net.Conn, err error) {
	l, err := n.Host(serverIP).Listen(serverAddr)
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if client, err = n.Host(clientIP).Dial(context.Background(), serverAddr); err != nil {
		return nil, nil, err
	}
	server, err = l.Accept()
	return client, server, err
}

// nettest starts subtests, which a bubble does not allow, so this test runs on the real clock.
func TestConnMeetsTheNetConnContract(t *testing.T) {
	nettest.TestConn(t, func() (client, server net.Conn, stop func(), err error) {
		n := New()
		n.SetLatency(0)
		client, server, err = connectPair(n)
		return client, server, func() { client.Close(); server.Close() }, err
	})
}

func TestDataArrivesAfterTheLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		n.SetLatency(time.Second)
		start := time.Now()
		client, server, err := connectPair(n)
		must(t, err)
		io.WriteString(client, "hello")
		client.Close()
		got, err := io.ReadAll(server)
		if elapsed := time.Since(start); string(got) != "hello" || err != nil || elapsed != 3*time.Second {
			t.Errorf("read %q, %v after %v; want hello after one and a half round trips", got, err, elapsed)
		}
	})
}

func TestWriteBlocksUntilThePeerReadsOrCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server, err := connectPair(New())
		must(t, err)
		time.AfterFunc(time.Minute, func() { server.Close() })
		if n, err := client.Write(make([]byte, 2*bufferSize)); n != bufferSize || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Write = %d, %v; want %d, ECONNRESET", n, err, bufferSize)
		}
	})
}

func TestPartitionDelaysStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		client, server, err := connectPair(n)
		must(t, err)
		n.Host(serverIP).Isolate()
		io.WriteString(client, "hello")
		client.Close()
		server.SetReadDeadline(time.Now().Add(time.Minute))
		if got, err := io.ReadAll(server); len(got) > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read %q, %v during the partition; want a timeout", got, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := n.Host(clientIP).Dial(ctx, serverAddr); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Dial = %v during the partition, want a timeout", err)
		}

		n.Host(serverIP).Reconnect()
		server.SetReadDeadline(time.Time{})
		if got, err := io.ReadAll(server); string(got) != "hello" || err != nil {
			t.Errorf("read %q, %v after the partition; want hello", got, err)
		}
		if _, err := n.Host(clientIP).Dial(t.Context(), serverAddr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Dial of a closed port = %v, want ECONNREFUSED", err)
		}
	})
}

func TestPartitionDropsPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		client, err := n.Host(clientIP).ListenPacket(clientIP + ":0")
		must(t, err)
		server, err := n.Host(serverIP).ListenPacket(serverAddr)
		must(t, err)
		n.Host(clientIP).Isolate()
		client.WriteTo([]byte("lost"), server.LocalAddr())
		n.Host(clientIP).Reconnect()
		client.WriteTo([]byte("hello, and more"), server.LocalAddr())
		buf := make([]byte, len("hello"))
		_, from, err := server.ReadFrom(buf)
		must(t, err)
		if string(buf) != "hello" || from.String() != client.LocalAddr().String() {
			t.Errorf("read %q from %v, want hello from %v", buf, from, client.LocalAddr())
		}
	})
}

func TestListenRejectsUsedAndForeignAddresses(t *testing.T) {
	n := New()
	_, err := n.Host(serverIP).Listen(serverAddr)
	must(t, err)
	for ip, want := range map[string]error{serverIP: syscall.EADDRINUSE, clientIP: syscall.EADDRNOTAVAIL} {
		if _, err := n.Host(ip).Listen(serverAddr); !errors.Is(err, want) {
			t.Errorf("Listen on host %s = %v, want %v", ip, err, want)
		}
	}
}
