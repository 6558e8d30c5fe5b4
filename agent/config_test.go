package agent

import (
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"

	"orch/agent/network"
)

func TestValidateNamesEveryInvalidFlag(t *testing.T) {
	good := Default()
	good.NodeID = "n1"
	if err := good.Complete().Validate(); err != nil {
		t.Fatalf("the default: %v", err)
	}
	for flag, edit := range map[string]func(*Config){
		"node-id":       func(c *Config) { c.NodeID = "N 1" },
		"addr":          func(c *Config) { c.Addr = "0.0.0.0" },
		"api-addr":      func(c *Config) { c.APIAddr = "0.0.0.0:7480" },
		"raft-addr":     func(c *Config) { c.RaftAddr = "127.0.0.1" },
		"gossip-addr":   func(c *Config) { c.GossipAddr = "localhost:7482" },
		"metrics-addr":  func(c *Config) { c.MetricsAddr = "10.0.0.1:7483" },
		"socket":        func(c *Config) { c.Socket = strings.Repeat("s", 101) },
		"engine":        func(c *Config) { c.Engine = "podman" },
		"process-image": func(c *Config) { c.Engine = "process" },
		"firewall":      func(c *Config) { c.Firewall = "on" },
		"profile":       func(c *Config) { c.Profile = "moon" },
		"data-dir":      func(c *Config) { c.DataDir = "" },
		"dns-server":    func(c *Config) { c.DNSName, c.DNSKey = "acts.example.com", "/key" },
		"dns-key":       func(c *Config) { c.DNSName, c.DNSServer = "acts.example.com", "127.0.0.1" },
		"dns-name":      func(c *Config) { c.DNSName, c.DNSServer, c.DNSKey = "acts", "127.0.0.1", "/key" },
		"public-addr":   func(c *Config) { c.PublicAddrs = []string{"acts.example.com"} },
	} {
		c := good.Complete()
		edit(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "--"+flag+" ") {
			t.Errorf("%s: %v", flag, err)
		}
	}
	bad := good
	bad.NodeID, bad.Engine = "?", "?"
	if err := bad.Complete().Validate(); err == nil || strings.Count(err.Error(), "\n") != 1 {
		t.Errorf("two invalid flags: error = %v, want two lines", err)
	}
}

// Bind mounts need absolute paths.
func TestDirectoriesBecomeAbsolute(t *testing.T) {
	t.Chdir(t.TempDir())
	cwd, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	if c := (Config{DataDir: "data"}).Complete(); c.DataDir != cwd+"/data" || c.VolumeDir != cwd+"/data/volumes" {
		t.Errorf("%q, %q", c.DataDir, c.VolumeDir)
	}
	if c := (Config{}).Complete(); c.DataDir != "" {
		t.Errorf("an empty DataDir became %q", c.DataDir)
	}
}

func TestNetworkGetsTheDefaultPortsAndBlocksMetadata(t *testing.T) {
	c := Default()
	c.NodeID, c.Addr, c.ProxyAddr, c.Logger = "n1", "10.0.0.2", ":8080", slog.New(slog.DiscardHandler)
	got := c.Complete().networkConfig(nil)
	want := network.Config{
		NodeID: "n1", Addr: "10.0.0.2", DataDir: c.DataDir, ProxyAddr: ":8080", TLSAddr: ":443", APIAddr: "10.0.0.2:7480",
		RaftAddr: "10.0.0.2:7481", GossipAddr: "10.0.0.2:7482", MetricsAddr: "127.0.0.1:7483", Logger: got.Logger,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("network configuration = %+v, want %+v", got, want)
	}
}
