package inside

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
	o, _, _ := settle(t, t.TempDir(), db, cache, shopDB)
	own := o.Resolver("shop-db", separated)
	if own != o.Address(3) || o.Resolver("db", nil) != o.First() {
		t.Fatalf("DNS servers = %s and %s, want %s and %s", own, o.Resolver("db", nil), o.Address(3), o.First())
	}
	for _, c := range []struct {
		server netip.Addr
		name   string
		number int
	}{{own, "db", 3}, {own, "shop-db", 3}, {own, "cache", 0}, {o.First(), "db", 1}, {o.First(), "cache", 2}} {
		if got, _ := o.FindAt(c.server, c.name); got != o.Address(c.number) {
			t.Errorf("%s at %s = %s, want %s", c.name, c.server, got, o.Address(c.number))
		}
	}
	want := []string{"shop-db:" + own.String(), "shop-db.orch:" + own.String(), "db:" + own.String(), "db.orch:" + own.String()}
	if got := o.HostsFor(separated); !slices.Equal(got, want) {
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
	o.set(db, cache)
	eventually(t, func() error {
		if dial() == nil {
			return errors.New("the DNS server of a deleted service still listens")
		}
		return nil
	})
}
