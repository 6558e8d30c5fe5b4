package compose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func networksOfSpecs(p Project) string {
	var out []string
	for _, s := range p.Specs {
		out = append(out, fmt.Sprint(s.Name, s.Networks))
	}
	slices.Sort(out)
	return strings.ReplaceAll(strings.Join(out, " "), " false false 0", "")
}

func TestNetworksAreConverted(t *testing.T) {
	const mtu = "{driver_opts: {com.docker.network.driver.mtu: 1400}}"
	for services, want := range map[string]string{
		"a: {image: x}|b: {image: x}":                                                "a[] b[]",
		"a: {image: x}|^networks: {unused: {internal: true}}":                        "a[]",
		"a: {image: x, networks: [n]}|^networks: {n: {}}":                            "a[{n}]",
		"a: {image: x, networks: [n, default]}|b: {image: x}|^networks: {n: {}}":     "a[{default} {n}] b[{default}]",
		"a: {image: x}|b: {image: x, networks: [n], profiles: [p]}|^networks: {n: }": "a[{default}]",
		"a: {image: x}|^networks: {default: {internal: true}}":                       "a[{default true false 0}]",
		"a: {image: x}|^networks: {default: " + mtu + "}":                            "a[{default false false 1400}]",
		"a: {image: x, networks: [n]}|^networks: {n: {external: true}}":              "a[{n false true 0}]",
		"a: {image: x}|^networks: {default: {external: true, name: proxy}}":          "a[{proxy false true 0}]",
		"a: {image: x, networks: [n]}|^networks: {n: {name: common}}":                "a[{common false true 0}]",
	} {
		if got := networksOfSpecs(mustConvertServices(t, Cluster{}, strings.Split(services, "|")...)); got != want {
			t.Errorf("%s: networks = %s, want %s", services, got, want)
		}
	}
}

func TestSingleNetworkReplacesNoRunningContainer(t *testing.T) {
	cluster := runningCluster(mustConvertServices(t, Cluster{}, "a: {image: x}"), appspec.ComposeLevel)
	p := mustConvertServices(t, cluster, "a: {image: x, networks: [n]}", "b: {image: x, networks: [n]}", "^networks: {n: }")
	if got := networksOfSpecs(p); got != "a[] b[]" {
		t.Errorf("networks = %s, want none", got)
	}
}

func TestNetworksWithoutEffectAreNoted(t *testing.T) {
	file := []string{"a: {image: x, networks: [m]}", "b: {image: x, networks: [n]}", "^networks: {m: , n: }", "^name: demo"}
	for want, cluster := range map[string]Cluster{
		"orchctl project isolate demo": {OpenProjects: []string{"demo"}},
		"upgrade --finish":             {Level: fsm.SafeDefaultsLevel - 1},
	} {
		p := mustConvertServices(t, cluster, file...)
		if got := networksOfSpecs(p); got != "a[] b[]" || len(p.Notes) != 1 || !strings.Contains(p.Notes[0], want) {
			t.Errorf("networks = %s, and notes = %q; want none, and %q", got, p.Notes, want)
		}
	}
}

func TestInvalidMTUIsRefused(t *testing.T) {
	for value, want := range map[string]string{"big": `expected a number such as 1400, got "big"`, "20": "68 to 65535"} {
		_, err := convertServices(t, Cluster{}, "a: {image: x}", "^networks: {default: {driver_opts: {"+mtuOption+": "+value+"}}}")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("MTU %s: error = %v, want %q", value, err, want)
		}
	}
}
