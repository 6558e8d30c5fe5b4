package main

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

	"orch/agent/pki"
	"orch/agent/whole"
)

// What runs containers, as orchd is told.
const (
	engineDocker  = "docker"
	engineProcess = "process"
)

// The files of a cluster's folder that say how it was started. The first one also says that
// the folder is a cluster's, whose content may be removed.
const (
	engineFile  = "engine"
	networkFile = "network"
	portFile    = "port"
	imageFile   = "image" // that was built for this cluster alone, a line each
)

// maxDevNodes are as many as one digit counts; five bear the loss of two.
const maxDevNodes = 9

// devCluster is a cluster to try: processes of this machine, and their folder.
type devCluster struct {
	*app
	devLayout
	nodes       int
	engine      string
	network     string // what the nodes' addresses begin with
	port        string // public one of each node
	routesTaken bool   // a service of somebody's has the routes of acts
	pids        [maxDevNodes + 1]int
	started     [maxDevNodes + 1]bool // by this very command
}

func (d *devCluster) nodeDir(n int) string    { return filepath.Join(d.dir, "node"+strconv.Itoa(n)) }
func (d *devCluster) dataDir(n int) string    { return filepath.Join(d.nodeDir(n), "data") }
func (d *devCluster) socketPath(n int) string { return filepath.Join(d.nodeDir(n), "orchd.sock") }
func (d *devCluster) logPath(n int) string    { return filepath.Join(d.nodeDir(n), "orchd.log") }
func (d *devCluster) ip(n int) string         { return d.network + "." + strconv.Itoa(n) }

// isMember says whether a node is in a cluster.
func (d *devCluster) isMember(n int) bool {
	info, err := os.Stat(filepath.Join(d.dataDir(n), "node.json"))
	return err == nil && info.Size() > 0
}

func (d *devCluster) readSetting(file string) string {
	b, _ := os.ReadFile(filepath.Join(d.dir, file)) // what can not be read is chosen anew
	return strings.TrimSpace(string(b))
}

func (d *devCluster) writeSetting(file, value string) error {
	return whole.Write(filepath.Join(d.dir, file), []byte(value+"\n"))
}

// lockDir opens the folder for one command at a time. It refuses one that is not of such a
// cluster: what is in it would be removed one day. It returns nil where there is none.
func (d *devCluster) lockDir() (*os.File, error) {
	list, err := os.ReadDir(d.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: another user has a cluster there: end it as that user, or choose another folder with --dir", err)
	}
	if err != nil {
		return nil, err
	}
	if err := pki.CheckOwner(d.dir); err != nil {
		return nil, err
	}
	d.engine = d.readSetting(engineFile)
	if len(list) > 0 && d.engine != engineDocker && d.engine != engineProcess {
		return nil, fmt.Errorf("--dir %q: something else is in that folder: name one that is empty, or not there yet", d.dir)
	}
	f, err := os.Open(d.dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("another command is at work on the cluster in %s: type this again when it has ended", d.dir)
	}
	for n := 1; n <= maxDevNodes; n++ {
		if _, err := os.Stat(d.nodeDir(n)); err == nil {
			d.nodes = n
		}
	}
	if d.nodes == 0 { // an up that came to nothing binds nobody
		d.engine = ""
		return f, nil
	}
	d.network, d.port = cmp.Or(d.readSetting(networkFile), devNetwork), d.readSetting(portFile)
	d.findProcesses()
	return f, nil
}
