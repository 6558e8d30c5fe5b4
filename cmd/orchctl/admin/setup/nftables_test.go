package setup

import (
	"maps"
	"strings"
	"testing"
)

// unitCommands returns nft commands as 'systemctl show' prints them.
func unitCommands(arguments ...string) (text string) {
	for _, a := range arguments {
		text += "{ path=/usr/sbin/nft ; argv[]=/usr/sbin/nft " + a + " ; ignore_errors=no ; pid=0 ; status=0/0 }\n"
	}
	return text
}

func TestWarnsOfNftablesOnlyIfItFlushesDockersRules(t *testing.T) {
	const (
		config   = "etc/nftables.conf"
		commands = "nftables-commands"
		active   = "nftables-active"
		enabled  = "nftables-enabled"
		load     = "-f $ROOT/" + config
		ownTable = "# no flush ruleset\ntable inet filter\ndelete table inet filter\n"
		both     = "nftables.service and /" + config
	)
	debian := files{config: "#!/usr/sbin/nft -f\n\nflush ruleset\n", commands: unitCommands(load, load, "flush ruleset")}
	dropIn := unitCommands(load, load, "delete table inet filter")
	flushingReload := unitCommands(load, `flush ruleset; include "/etc/sysconfig/nftables.conf";`)

	for name, c := range map[string]struct {
		changes files
		want    string
	}{
		"disabled":        {changes: files{enabled: "disabled"}},
		"enabled":         {changes: files{enabled: "enabled"}, want: both},
		"started by hand": {changes: files{enabled: "disabled", active: ""}, want: both},
		"only the stop":   {changes: files{active: "", config: ownTable}, want: "nftables.service"},
		"only the file":   {changes: files{active: "", commands: dropIn}, want: "/" + config},
		"only the reload": {changes: files{active: "", config: "", commands: flushingReload}, want: "nftables.service"},
		"remedied":        {changes: files{active: "", config: ownTable, commands: dropIn}},
		"one family":      {changes: files{active: "", config: "flush ruleset arp\n", commands: dropIn}},
		"legacy iptables": {changes: files{
			active: "", "usr/bin/iptables": "#!/bin/sh\necho 'iptables v1.8.9 (legacy)'",
		}},
		"no Docker rules": {changes: files{active: "", "etc/docker/daemon.json": `{"iptables": false}`}},
	} {
		t.Run(name, func(t *testing.T) {
			state := maps.Clone(debian)
			maps.Copy(state, c.changes)
			s := newStandIn(t, "Debian 13", state)

			r, err := s.check()
			s.must(err)

			got := strings.ReplaceAll(strings.Join(r.machines[0].warnings, "\n"), s.root, "")
			if c.want == "" && got != "" {
				t.Errorf("warnings = %q, want none", got)
			}
			if c.want != "" && !strings.Contains(got, " in "+c.want+" also ") {
				t.Errorf("warnings = %q, want one that names %s", got, c.want)
			}
		})
	}
}
