package main

import (
	"time"

	"github.com/spf13/cobra"

	"orch/agent"
	"orch/fsm/appspec"
)

// addNodeFlags adds the flags that configure the node. Every flag must be listed in flagGroups.
func addNodeFlags(root *cobra.Command, cfg *agent.Config) {
	f := root.PersistentFlags()
	f.StringVar(&cfg.NodeID, "node-id", cfg.NodeID,
		"Name of this node, unique in the cluster; without this flag, a member keeps its stored name")
	f.StringVar(&cfg.DataDir, "data-dir", cfg.DataDir, "Directory for this node's Raft log, snapshots and identity (mode 0700)")
	f.StringVar(&cfg.VolumeDir, "volume-dir", "", "Directory for volumes (default DATA-DIR/volumes)")
	f.StringVar(&cfg.Addr, "addr", cfg.Addr,
		"IP address for peers and published container ports, or auto for the address of the default route's interface")
	f.StringVar(&cfg.AdvertiseAddr, "advertise-addr", "", "IP address at which other nodes reach ADDR through 1:1 NAT (default ADDR)")
	f.StringVar(&cfg.ProxyAddr, "proxy-addr", "", "Public address of the proxy (default ADDR:80)")

	f.BoolVar(&cfg.ListenAll, "listen-all", false,
		"Serve HTTP and HTTPS on all addresses, IPv4 and IPv6; published ports stay on the host of --proxy-addr")
	f.StringVar(&cfg.APIAddr, "api-addr", "", "API address (default ADDR:7480)")
	f.StringVar(&cfg.RaftAddr, "raft-addr", "", "Raft address (default ADDR:7481)")
	f.StringVar(&cfg.GossipAddr, "gossip-addr", "", "Gossip address, TCP and UDP (default ADDR:7482)")
	f.StringVar(&cfg.MetricsAddr, "metrics-addr", cfg.MetricsAddr, "Loopback address for metrics and the status page")
	f.StringVar(&cfg.Socket, "socket", cfg.Socket, "Path of the admin Unix socket, accessible to this user and --socket-group")
	f.StringVar(&cfg.SocketGroup, "socket-group", cfg.SocketGroup,
		"Group whose members may use the socket as admins, if it exists ('' for none)")
	f.StringVar(&cfg.Engine, "engine", cfg.Engine, "Container engine: docker, or process to run without Docker")

	f.StringToStringVar(&cfg.ProcessImages, "process-image", nil,
		"IMAGE=PATH: executable that the process engine runs for an image (repeatable)")
	f.BoolVar(&cfg.AllowMetadata, "allow-metadata", false,
		"Allow containers to reach the cloud metadata service (169.254.169.254), and thus to assume the machine's role")
	f.StringVar(&cfg.ProjectSubnets, "project-subnets", "",
		"IPv4 ranges, separated by commas, from which each isolated project gets a /24 (default 172.16.0.0/16,10.216.0.0/14)")
	f.StringSliceVar(&cfg.AllowMounts, "allow-mount", nil, "Host directory or file that services may list under mounts (repeatable)")

	f.StringVar(&cfg.Registries, "registries", cfg.Registries,
		"Registry access: auto to resolve and pull images, or off to never contact a registry")
	f.StringVar(&cfg.Firewall, "firewall", cfg.Firewall,
		"Firewall for container ports: auto to allow only cluster nodes (iptables, needs root), or off to manage it yourself")
	f.StringVar(&cfg.Profile, "profile", cfg.Profile,
		"Raft and gossip timings: lan (one network), cloud (several zones, or slow shared disks) or wan (several regions)")
	f.StringVar(&cfg.SnapshotTo, "snapshot-to", "", "Where the leader saves periodic snapshots: a directory, or s3://BUCKET?region=REGION")
	f.DurationVar(&cfg.SnapshotEvery, "snapshot-every", cfg.SnapshotEvery, "Interval between periodic snapshots")
	f.IntVar(&cfg.SnapshotKeep, "snapshot-keep", cfg.SnapshotKeep, "Number of periodic snapshots to keep")

	daysVar := func(d *appspec.Duration, name, usage string) {
		f.TextVar(d, name, *d, usage)
		f.Lookup(name).DefValue = appspec.FormatDuration(time.Duration(*d))
	}

	daysVar(&cfg.LogsKeep, "logs-keep", "Keep the output of removed containers for this `duration` (0 for none)")
	f.StringVar((*string)(&cfg.StatsMaxSize), "stats-max-size", string(cfg.StatsMaxSize),
		"Maximum `size` of the statistics of 30 days on this node, at least 1m")
	f.StringVar((*string)(&cfg.LogsMaxSize), "logs-max-size", string(cfg.LogsMaxSize), "Maximum `size` of that output on this node, compressed, at least 1m")
	daysVar(&cfg.AuditKeep, "audit-keep", "Keep this node's audit log for this `duration`, at least 1d")
	f.StringVar((*string)(&cfg.AuditMaxSize), "audit-max-size", string(cfg.AuditMaxSize), "Maximum `size` of this node's audit log, at least 1m")
	f.StringVar(&cfg.DNSName, "dns-name", "", "DNS name to keep pointed at healthy nodes, such as acts.example.com (the same on all nodes)")
	f.StringVar(&cfg.DNSServer, "dns-server", "", "IP[:PORT] of the DNS server that accepts updates for --dns-name (RFC 2136)")
	f.StringVar(&cfg.DNSKey, "dns-key", "", "TSIG key file for DNS updates, as written by tsig-keygen (readable only by its owner)")
	f.StringSliceVar(&cfg.PublicAddrs, "public-addr", nil, "IP address at which clients reach this node, if it is not ADDR (repeatable)")
}

// addProxyFlags adds the flags that configure how a node serves requests.
func addProxyFlags(root *cobra.Command, r *agent.ProxyConfig) {
	f := root.PersistentFlags()
	f.StringVar(&r.TLSAddr, "tls-addr", "",
		"Public HTTPS address, opened once there is a certificate or the API is public, or off (default: port 443 on the host of --proxy-addr)")
	f.StringVar(&r.TLSCert, "tls-cert", "",
		"PEM certificate file for this node only, reloaded on change (use 'orchctl cert' for all nodes)")
	f.StringVar(&r.TLSKey, "tls-key", "", "PEM key file for --tls-cert, reloaded on change")
	f.StringSliceVar(&r.TrustedProxies, "trusted-proxies", nil,
		"Addresses and CIDR ranges of proxies whose X-Forwarded-* and Forwarded headers are passed on")
	f.StringSliceVar(&r.ProxyProtocolFrom, "proxy-protocol-from", nil,
		"Accept the client's address in a PROXY protocol header (version 1 or 2) from these addresses and CIDR ranges")
	f.StringVar(&r.RedirectHTTP, "redirect-http", r.RedirectHTTP,
		"When to redirect HTTP to HTTPS: auto (hosts with a cluster certificate), always (also those of --tls-cert) or off")

	f.IntVar(&r.AccessLog, "access-log", r.AccessLog, "Log one in this many requests (1 for all, 0 for none)")
	f.IntVar(&r.MaxConns, "max-connections", r.MaxConns, "Maximum number of client connections to this node")
	f.IntVar(&r.MaxInFlight, "max-in-flight", r.MaxInFlight,
		"Maximum number of concurrent requests from this node to one container; further requests are queued. "+
			"A service's max_in_flight can set a lower limit")
	f.IntVar(&r.MaxQueue, "max-queue", r.MaxQueue, "Maximum number of queued requests per service")
	f.IntVar(&r.MaxHeaderBytes, "max-head", r.MaxHeaderBytes, "Maximum size of a request's header, in bytes")
	f.IntVar(&r.MaxHeaderFields, "max-fields", r.MaxHeaderFields, "Maximum number of header fields in a request")
	f.IntVar(&r.MaxTarget, "max-target", r.MaxTarget, "Maximum length of a request's target (path and query), in bytes")
	f.IntVar(&r.MinBodyRate, "min-body-rate", r.MinBodyRate,
		"Minimum rate of a request body in bytes per second, enforced after --min-body-after")

	f.DurationVar(&r.Hold, "hold", r.Hold,
		"How long a request waits for a container if none is available or all are at --max-in-flight")
	f.DurationVar(&r.PlannedHold, "planned-hold", r.PlannedHold,
		"How long a request or connection waits for a container that is being replaced, moved or woken as planned")
	f.DurationVar(&r.DialTimeout, "dial-timeout", r.DialTimeout, "Timeout for connecting to a container")
	f.DurationVar(&r.HeaderTimeout, "head-timeout", r.HeaderTimeout, "Timeout for reading a request's header, from its first byte")
	f.DurationVar(&r.BodyTimeout, "body-timeout", r.BodyTimeout,
		"How long a client may stall while sending a request body or reading a response")
	f.DurationVar(&r.IdleTimeout, "idle-timeout", r.IdleTimeout, "How long an idle client connection stays open")
	f.DurationVar(&r.HalfCloseTimeout, "gone-after", r.HalfCloseTimeout,
		"How long a container may stay silent after the client half-closes before the request is aborted")
	f.DurationVar(&r.MinBodyAfter, "min-body-after", r.MinBodyAfter, "Grace period before --min-body-rate is enforced")
	f.DurationVar(&r.ResponseIdleTimeout, "quiet-timeout", r.ResponseIdleTimeout, "How long a container may stall in the middle of a response")
}
