//go:build linux

package dev

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"orch/agent/cluster/pki"
	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
)

// Values of orchd's --engine flag.
const (
	engineDocker  = "docker"
	engineProcess = "process"
)

// Files in the cluster's directory that record its settings. The engine file also marks the
// directory as a development cluster, whose content may be deleted.
const (
	engineFile  = "engine"
	networkFile = "network"
	portFile    = "port"
	imageFile   = "image" // images built for this cluster, one per line
	newFile     = "new"   // exists until acts has been deployed
)

// maxDevNodes keeps node numbers to one digit. Five nodes already tolerate the loss of two.
const maxDevNodes = 9

// devCluster is a development cluster: orchd processes on this machine, and their directory.
type devCluster struct {
	*cli.Session
	devLayout
	nodes       int
	engine      string
	network     string // prefix of the nodes' addresses
	port        string // public port of each node
	withoutActs bool   // the user has removed, stopped or replaced acts
	pids        [maxDevNodes + 1]int
	started     [maxDevNodes + 1]bool // started by this command
}

func (d *devCluster) nodeDir(n int) string    { return filepath.Join(d.dir, "node"+strconv.Itoa(n)) }
func (d *devCluster) dataDir(n int) string    { return filepath.Join(d.nodeDir(n), "data") }
func (d *devCluster) socketPath(n int) string { return filepath.Join(d.nodeDir(n), "orchd.sock") }
func (d *devCluster) logPath(n int) string    { return filepath.Join(d.nodeDir(n), "orchd.log") }
func (d *devCluster) ip(n int) string         { return d.network + "." + strconv.Itoa(n) }

// isMember reports whether a node belongs to a cluster.
func (d *devCluster) isMember(n int) bool {
	info, err := os.Stat(filepath.Join(d.dataDir(n), "node.json"))
	return err == nil && info.Size() > 0
}

func (d *devCluster) readSetting(file string) string {
	b, _ := os.ReadFile(filepath.Join(d.dir, file)) // an unreadable setting is chosen again
	return strings.TrimSpace(string(b))
}

func (d *devCluster) writeSetting(file, value string) error {
	return disk.WriteAtomically(filepath.Join(d.dir, file), []byte(value+"\n"))
}

// lockDir locks the cluster's directory against concurrent commands and loads its settings. It
// rejects a directory with other content, because down would delete it. It returns nil if the
// directory does not exist.
func (d *devCluster) lockDir() (*os.File, error) {
	list, err := os.ReadDir(d.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: another user has a cluster there: stop it as that user, or choose another directory with --dir", err)
	}
	if err != nil {
		return nil, err
	}
	if err := pki.CheckOwner(d.dir); err != nil {
		return nil, err
	}

	d.engine = d.readSetting(engineFile)
	if len(list) > 0 && d.engine != engineDocker && d.engine != engineProcess {
		return nil, fmt.Errorf("%s contains other files: choose an empty or new directory with --dir", displayPath(d.dir))
	}

	f, err := os.Open(d.dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("another command is using the cluster in %s: try again when it has finished", d.dir)
	}

	for n := 1; n <= maxDevNodes; n++ {
		if _, err := os.Stat(d.nodeDir(n)); err == nil {
			d.nodes = n
		}
	}
	if d.nodes == 0 { // ignore the settings of an up that started no node
		d.engine = ""
		return f, nil
	}

	d.network, d.port = cmp.Or(d.readSetting(networkFile), defaultDevNetwork), d.readSetting(portFile)
	d.findProcesses()
	return f, nil
}
