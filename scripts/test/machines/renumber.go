package machines

import (
	"context"

	"orch/scripts/testkit/testcluster"
)

// Renumber shuts the given machines down, and boots each with its new host number. They may swap numbers.
func (l *Lab) Renumber(ctx context.Context, hostNumbers map[*Machine]int) error {
	for m := range hostNumbers {
		if _, err := testcluster.Docker(ctx, "stop", "--time", "60", m.Name); err != nil {
			return err
		}
		if _, err := testcluster.Docker(ctx, "network", "disconnect", l.Name, m.Name); err != nil {
			return err
		}
	}
	for m, number := range hostNumbers {
		m.hostNumber, m.IP = number, l.addr(number)
		if _, err := testcluster.Docker(ctx, "network", "connect", "--ip", m.IP, l.Name, m.Name); err != nil {
			return err
		}
		if err := m.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// ReplaceAddress gives a running machine another host number, as a new DHCP lease does. Docker does not learn
// of it, so the machine must next be booted with Renumber.
func (m *Machine) ReplaceAddress(ctx context.Context, hostNumber int) error {
	m.IP = m.lab.addr(hostNumber)
	_, err := m.Exec(ctx,
		"ip -4 addr flush dev eth0 && ip addr add "+m.IP+"/24 dev eth0 && ip route replace default via $GATEWAY")
	return err
}
