package machines

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"orch/scripts/testkit/testcluster"
)

// ErrNotFound means that no lab with the given name is running.
var ErrNotFound = errors.New("lab not found")

// Find returns a running lab, which another process may have created. The result supports injecting
// and reverting faults but not Launch, because only the lab's creator has the image and user data.
func Find(ctx context.Context, name string) (*Lab, error) {
	ids, err := testcluster.Docker(ctx, "ps", "-q", "--filter", "label="+labLabel+"="+name)
	if err != nil {
		return nil, err
	}
	if ids == "" {
		return nil, ErrNotFound
	}
	text, err := testcluster.Docker(ctx, append([]string{"inspect"}, strings.Fields(ids)...)...)
	if err != nil {
		return nil, err
	}
	var all []struct {
		Name            string
		NetworkSettings struct {
			Networks map[string]struct{ IPAddress string }
		}
	}
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return nil, err
	}
	l := &Lab{Name: name, Client: name + "-client"}
	for _, c := range all {
		n := 0
		if _, err := fmt.Sscanf(c.Name, "/"+name+"-n%d", &n); err != nil {
			continue // the client or the cloud container
		}
		ip, err := netip.ParseAddr(c.NetworkSettings.Networks[name].IPAddress)
		if err != nil {
			return nil, fmt.Errorf("%s has no address: %w", c.Name, err)
		}
		l.Machines = append(l.Machines, l.newMachine(n, int(ip.As4()[3]), ip.String()))
	}
	slices.SortFunc(l.Machines, func(a, b *Machine) int { return cmp.Compare(a.Instance, b.Instance) }) // in launch order
	return l, nil
}
