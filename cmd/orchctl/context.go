package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/atomicfile"
	"orch/agent/pki"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/setup"
	"orch/fsm"
)

// bundle holds the credentials and addresses that a user needs for remote access to a cluster. It
// is a secret.
type bundle struct {
	Version     int       `json:"version"`
	ClusterID   string    `json:"cluster_id"`
	Name        string    `json:"name"`
	Role        fsm.Role  `json:"role"`
	Addrs       []string  `json:"addrs"`
	Certificate []byte    `json:"certificate"`
	Authorities []byte    `json:"authorities"`
	Key         []byte    `json:"key"`
	Until       time.Time `json:"until"`
	// PublicAddrs are where the API is served on the HTTPS port. Earlier releases ignore them.
	PublicAddrs []string `json:"public_addrs,omitempty"`
	// SSH has the routes to the nodes, by API address. If it is set, all connections use ssh.
	SSH map[string]setup.Route `json:"ssh,omitempty"`

	context string   // name of the context that it is stored as; empty for $ORCH_BUNDLE
	proxy   *url.URL // set once direct connections have failed
}

const bundleVersion = 1

// maxBundleSize is the maximum size of a bundle file, in bytes. A typical bundle has about 4,000.
const maxBundleSize = 1 << 20

var errNotBundle = errors.New("not a bundle: expected a file created by 'orchctl grant'")

func readBundle(b []byte) (*bundle, error) {
	var out bundle
	if err := json.Unmarshal(b, &out); err != nil || out.ClusterID == "" || !pki.ValidName(out.Name) || len(out.Addrs) == 0 {
		return nil, errNotBundle
	}
	if out.Version != bundleVersion {
		return nil, fmt.Errorf("the bundle has version %d, but this orchctl reads version %d: use the orchctl of the cluster's release",
			out.Version, bundleVersion)
	}
	return &out, nil
}

// contextsDir returns the directory that stores the contexts, each in a file of mode 0600.
func contextsDir() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot find the configuration directory: %w", err)
	}
	return filepath.Join(dir, "orch", "contexts"), nil
}

const currentFile = "current"

// currentContext returns the name of the current context, or "" if there is none.
func currentContext() (string, error) {
	dir, err := contextsDir()
	if err != nil {
		return "", err
	}
	b, err := os.ReadFile(filepath.Join(dir, currentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}

// loadContext reads a context. An empty name means the current context.
func loadContext(name string) (*bundle, error) {
	if name == "" {
		var err error
		if name, err = currentContext(); err != nil {
			return nil, err
		}
	}
	if name == "" {
		return nil, errors.New("remote access requires credentials: log in with 'orchctl login BUNDLE' (an admin creates the bundle with 'orchctl grant NAME --role ROLE'), or run orchctl on the node itself")
	}
	dir, err := contextsDir()
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, name+".json")
	if !pki.ValidName(name) {
		return nil, fmt.Errorf("context %q: use lower-case letters, digits, dots, dashes and underscores", name)
	}
	if err := pki.CheckPrivate(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("context %q not found: run 'orchctl context' to list contexts", name)
	} else if err != nil {
		return nil, err
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	out, err := readBundle(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	out.context = name
	return out, nil
}

// saveAsCurrent stores the bundle as a context and makes it the current one.
func (b *bundle) saveAsCurrent() error {
	if err := b.store(); err != nil {
		return err
	}
	dir, err := contextsDir()
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(filepath.Join(dir, currentFile), []byte(b.context+"\n"))
}

func (b *bundle) store() error {
	dir, err := contextsDir()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	content, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(filepath.Join(dir, b.context+".json"), content)
}

func (a *app) loginCommand() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "login BUNDLE", Short: "Log in to a cluster with a bundle from 'orchctl grant'", Args: cobra.ExactArgs(1),
		Long:    "Log in to a cluster with a bundle from 'orchctl grant'. Pass - to read the bundle from stdin.",
		Example: "  orchctl login bob.bundle\n  ssh node1 orchctl grant bob --role read --out - | orchctl login -",
		RunE: func(cmd *cobra.Command, args []string) error {
			content, err := readSecret(args[0], cmd.InOrStdin(), maxBundleSize)
			if err != nil {
				return err
			}
			b, err := decodeBundle(string(content))
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			if name == "" {
				name = b.Name + "." + b.ClusterID[:min(6, len(b.ClusterID))]
			}
			if !pki.ValidName(name) || name == currentFile {
				return fmt.Errorf("--name %q: use lower-case letters, digits, dots, dashes and underscores", name)
			}
			b.context = name
			if _, err := b.client(b.Addrs[0]); err != nil {
				return err
			}
			if err := b.saveAsCurrent(); err != nil {
				return fmt.Errorf("store the context: %w", err)
			}
			return a.PrintResult(map[string]string{"context": name, "cluster_id": b.ClusterID},
				"Logged in to cluster %s as %s with role %s, valid until %s.\nThe current context is now %s. The bundle has been stored, so delete the file.",
				b.ClusterID, b.Name, b.Role, b.Until.Local().Format(time.DateTime), name)
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "Name of the context (default NAME.CLUSTER)")
	return cmd
}

// contextInfo is one entry in the output of 'orchctl context'.
type contextInfo struct {
	Name      string    `json:"name"`
	ClusterID string    `json:"cluster_id"`
	Person    string    `json:"person"`
	Role      fsm.Role  `json:"role"`
	Until     time.Time `json:"until"`
	Current   bool      `json:"current"`
}

func (a *app) contextCommand() *cobra.Command {
	var remove bool
	cmd := &cobra.Command{
		Use: "context [NAME]", Short: "List the clusters that you are logged in to, or switch to one", Args: cobra.MaximumNArgs(1),
		Example: "  orchctl context\n  orchctl context bob.1f3a90\n  orchctl context bob.1f3a90 --remove",
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 && remove {
				return errors.New("--remove needs the name of a context: run 'orchctl context' to list them")
			}
			if len(args) == 0 {
				return a.listContexts()
			}
			if _, err := loadContext(args[0]); err != nil {
				return err
			}
			dir, err := contextsDir()
			if err != nil {
				return err
			}
			if current, err := currentContext(); !remove && err == nil && current == args[0] {
				return a.PrintState(true, map[string]string{"context": current}, "%s is the current context", current)
			}
			if !remove {
				if err := atomicfile.WriteFile(filepath.Join(dir, currentFile), []byte(args[0]+"\n")); err != nil {
					return err
				}
				return a.PrintResult(map[string]string{"context": args[0]}, "switched to context %s", args[0])
			}
			if err := os.Remove(filepath.Join(dir, args[0]+".json")); err != nil {
				return err
			}
			if current, err := currentContext(); err == nil && current == args[0] {
				if err := os.Remove(filepath.Join(dir, currentFile)); err != nil {
					return err
				}
			}
			return a.PrintResult(map[string]string{"removed": args[0]},
				"removed context %s from this machine; use 'orchctl revoke' to revoke its access everywhere", args[0])
		},
	}
	cmd.Flags().BoolVar(&remove, "remove", false, "Remove the context and its key")
	return cmd
}

func (a *app) listContexts() error {
	dir, err := contextsDir()
	if err != nil {
		return err
	}
	current, err := currentContext()
	if err != nil {
		return err
	}
	found, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return err
	}
	slices.Sort(found)
	list := []contextInfo{}
	for _, path := range found {
		name := strings.TrimSuffix(filepath.Base(path), ".json")
		b, err := loadContext(name)
		if err != nil {
			return err
		}
		list = append(list, contextInfo{name, b.ClusterID, b.Name, b.Role, b.Until, name == current})
	}
	return a.Print(list, func(w io.Writer) {
		fmt.Fprintln(w, "CONTEXT\tCLUSTER\tUSER\tROLE\tEXPIRES\tCURRENT")
		for _, c := range list {
			mark := ""
			if c.Current {
				mark = "*"
			}
			cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", c.Name, c.ClusterID, c.Person, c.Role, c.Until.Local().Format(time.DateTime), mark)
		}
		if len(list) == 0 {
			fmt.Fprintln(w, "(no contexts: create one with 'orchctl login BUNDLE')")
		}
	})
}

// readSecret reads a file, or standard input if file is "-".
func readSecret(file string, stdin io.Reader, limit int64) ([]byte, error) {
	if file == "-" {
		return io.ReadAll(io.LimitReader(stdin, limit))
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}
