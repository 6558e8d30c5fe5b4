package discovery

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
)

func TestSeparatedNames(t *testing.T) {
	separated := map[string]string{"db": "shop-db", "cache": "shop-cache"}
	db, cache := Service{Name: "db", Number: 1}, Service{Name: "cache", Number: 2}
	shopDB := Service{Name: "shop-db", Number: 3, Separated: separated}
	node, _, _ := startNode(t, t.TempDir(), db, cache, shopDB)
	own := node.Resolver("shop-db", separated)
	if own != node.Address(3) || node.Resolver("db", nil) != node.DNSAddress() {
		t.Fatalf("DNS servers = %s and %s, want %s and %s", own, node.Resolver("db", nil), node.Address(3), node.DNSAddress())
	}
	for _, c := range []struct {
		server netip.Addr
		name   string
		number int
	}{{own, "db", 3}, {own, "shop-db", 3}, {own, "cache", 0}, {node.DNSAddress(), "db", 1}, {node.DNSAddress(), "cache", 2}} {
		if got, _ := node.FindAt(c.server, c.name); got != node.Address(c.number) {
			t.Errorf("%s at %s = %s, want %s", c.name, c.server, got, node.Address(c.number))
		}
	}
	want := []string{"shop-db:" + own.String(), "shop-db.orch:" + own.String(), "db:" + own.String(), "db.orch:" + own.String()}
	if got := node.HostsFor(separated); !slices.Equal(got, want) {
		t.Errorf("hosts = %q, want %q", got, want)
	}

	dial := func() error {
		conn, err := net.Dial("tcp", netip.AddrPortFrom(own, 53).String())
		if err == nil {
			conn.Close()
		}
		return err
	}
	eventually(t, dial)
	node.setServices(db, cache)
	eventually(t, func() error {
		if dial() == nil {
			return errors.New("the DNS server of a deleted service still listens")
		}
		return nil
	})
}
