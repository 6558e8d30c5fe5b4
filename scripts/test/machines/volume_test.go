package machines_test

import (
	"fmt"
	"slices"
	"strings"

	"orch/scripts/test/machines"
)

const applyStore = `orchctl apply --yes --wait 5m -f - <<END
name: store
image: acts:latest
user: "10001:10001"
hosts: [store.example.com]
port_base: 8300
env: {ACTS_DATA: /data}
volumes: [{name: store, target: /data}]
rollout: {steady: 1s, healthy_within: 5m}
END`

// The unit of orchd is not allowed to set these owners, modes and capabilities, so only the
// helper's unit can copy the files.
const (
	writeSpecialFiles = `cd /var/lib/orchd/volumes/store
install -d -o 1234 -g 5678 -m 2775 team
echo program >team/tool
chown 4321 team/tool
chmod 750 team/tool
setcap cap_net_bind_service=ep team/tool`
	listSpecialFiles = `cd /var/lib/orchd/volumes/store && stat -c '%n %u:%g %a' team team/tool && getcap team/tool && cat team/tool`
	specialFiles     = "team 1234:5678 2775\nteam/tool 4321:5678 750\nteam/tool cap_net_bind_service=ep\nprogram"
)

// moveVolume moves the volume of a running service between two machines and then restores a backup
// of it, under the packaged units.
func (s *scenario) moveVolume() {
	s.t.Helper()
	s.runOn(s.Machines[0], applyStore)
	before, err := listRows(s.ctx, s.Machines[0], "store")
	s.must(err)
	source := s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance == before[0].Node })]
	target := s.otherMachine(source.Instance)
	s.runOn(source, writeSpecialFiles)
	s.expectOutput(source, listSpecialFiles, specialFiles)

	s.runOn(source, "orchctl volume move store "+target.Instance+" --wait 3m")
	s.expectOutput(target, listSpecialFiles, specialFiles)
	s.waitFor(func() error {
		after, err := listRows(s.ctx, target, "store")
		if err == nil && (len(after) != 1 || after[0].Node != target.Instance || !after[0].Status) {
			err = fmt.Errorf("containers of store = %+v, want a healthy one on %s", after, target.Instance)
		}
		return err
	})

	s.logProgress("a volume has moved")
	s.restoreBackup(target)

	s.runOn(source, "orchctl delete --yes store")
}

func (s *scenario) expectOutput(m *machines.Machine, command, want string) {
	s.t.Helper()
	got, err := m.Exec(s.ctx, command)
	if err != nil || strings.TrimSpace(got) != want {
		s.t.Fatalf("%s: %s printed %q, %v; want %q", m.Name, command, got, err, want)
	}
}
