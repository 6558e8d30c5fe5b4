package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

const startedText = `The database is ready at db:5432.
It is dumped daily, and off the nodes once the cluster has a repository ('orchctl backup init').
To print its URL:  orchctl postgres url
To add a database: orchctl postgres create NAME --project PROJECT
To run acts on it: orchctl postgres acts-spec | orchctl apply -f - --yes`

func (c *commands) startCommand() *cobra.Command {
	var image imageFlag
	cmd := &cobra.Command{
		Use: "start", Short: "Create the services db and etcd, and wait for the database", Args: cobra.NoArgs,
		Long: `Create the services db and etcd if they are missing, and wait for a primary and two standbys.
It needs three nodes. Without --image, Docker builds the image on this machine, from Debian 13.`,
		Example: "  orchctl postgres start",
		RunE: c.run(needCluster, func(p *installation) (err error) {
			if !p.exists(dbService) || !p.exists(etcdService) {
				err = p.createServices(image, etcdService, dbService)
			} else if image != "" && string(image) != p.specs[dbService].Image {
				err = fmt.Errorf("the database already runs another image; to change it, run "+
					"'orchctl postgres update --image %s'", image)
			}
			if err != nil {
				return err
			}
			if err := inOrder(p.waitForDatabase, p.reconnectArchive); err != nil {
				return err
			}

			return c.PrintResult(map[string]string{"image": p.specs[dbService].Image}, startedText)
		}),
	}

	image.addTo(cmd)
	return cmd
}

func (c *commands) updateCommand() *cobra.Command {
	var image imageFlag
	cmd := &cobra.Command{
		Use: "update", Short: "Build the image again, and replace the containers one at a time", Args: cobra.NoArgs,
		Long: `Build the image again, with the updates of Debian and of orch, and replace the containers one at
a time. Your changes to the specs are kept.`,
		Example: "  orchctl postgres update",
		RunE: c.run(needServices, func(p *installation) error {
			if added := p.addedPackages(); image == "" && added != "" {
				return fmt.Errorf("the standard image lacks %s, which the databases may need; "+
					"derive a new image, and pass it with --image", added)
			}
			update := func() error { return p.updateServices(image, etcdService, dbService, archiveService) }
			if err := inOrder(update, p.waitForDatabase); err != nil {
				return err
			}
			return c.PrintResult(map[string]string{"image": p.image}, "The database now runs %s.", p.image)
		}),
	}

	image.addTo(cmd)
	return cmd
}

// addedPackages returns the extensions' packages that a derived image has added, as far as db can tell.
func (p *installation) addedPackages() string {
	out, _ := p.output(inService(dbService, "sh", "-c",
		`ls /var/lib/dpkg/info | sed -n 's/^\(postgresql-17-[^:]*\).*\.list$/\1/p' | grep -vx postgresql-17-pgvector`))
	return strings.Join(strings.Fields(out), ", ")
}

// createServices creates those of the named services that are missing.
func (p *installation) createServices(image imageFlag, names ...string) error {
	alive := 0
	for _, n := range p.overview.Status.Nodes {
		if n.Status == fsm.NodeAlive {
			alive++
		}
	}
	if alive < 3 {
		return fmt.Errorf("the database needs three nodes, but %d are alive; see 'orchctl node ls'", alive)
	}

	certificate, err := p.chooseImageAndCertificate(image)
	if err != nil {
		return err
	}

	passwords := map[string][]string{
		dbService: {"PATRONI_SUPERUSER_PASSWORD", replicationPassword, "PATRONI_RESTAPI_PASSWORD", "APP_PASSWORD"}}

	var specs []appspec.Spec
	for _, name := range names {
		if !p.exists(name) {
			fmt.Fprintf(p.progress, "Creating the service %s.\n", name)
			specs = append(specs, newSpec(name, p.image, certificate, passwords[name]...))
		}
	}

	return p.applyQuietly(0, specs...) // the plan would take db for a renamed etcd, whose image it has
}

// chooseImageAndCertificate takes both from the service that exists, if one does, because the two share them.
func (p *installation) chooseImageAndCertificate(image imageFlag) (map[string]string, error) {
	other := cmp.Or(p.specs[dbService].Name, p.specs[etcdService].Name)
	if other == "" {
		if image == "" { // an archive that has outlived both saves the build
			p.image = cmp.Or(p.image, p.specs[archiveService].Image)
		}
		if err := p.chooseImage(image); err != nil {
			return nil, err
		}
		return newCertificate()
	}

	out, err := p.output(inNewContainer(other, "printenv", "TLS_KEY", "TLS_CERT"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the certificate of %s: %w", other, err)
	}

	if other == etcdService { // its image may be too old for a new db
		_, err = p.output(inNewContainer(other, "test", "-x", "/usr/bin/databases"))
	}
	if image == "" && err == nil {
		p.image = cmp.Or(p.image, p.specs[other].Image)
	}

	key, certificate, _ := strings.Cut(out, "\n")
	return map[string]string{"TLS_KEY": key, "TLS_CERT": certificate}, p.chooseImage(image)
}

// updateServices gives the image to those of the named services that exist.
func (p *installation) updateServices(image imageFlag, names ...string) error {
	if err := p.chooseImage(image); err != nil {
		return err
	}

	for _, name := range names {
		spec, exists := p.specs[name]
		if !exists {
			continue
		}

		spec.Image = p.image
		if name == dbService {
			spec = updateDBSpec(spec)
		}

		fmt.Fprintf(p.progress, "Updating the service %s.\n", name)
		if err := p.applyQuietly(updateWait, spec); err != nil {
			return err
		}
	}

	return nil
}

// startService starts a service if it is stopped, and waits for a healthy container.
func (p *installation) startService(name string) error {
	err := p.change((*api.Client).StartService, name)
	if err == nil {
		_, err = await.Started(p.ctx, p.Session, p.client, name, readyWait)
	}
	if err != nil {
		return fmt.Errorf("start the service %s: %w", name, err)
	}
	return nil
}

// waitForMembers waits until any one member can be lost.
func (p *installation) waitForMembers() error {
	const query = `SELECT count(*) >= 2 AND bool_or(sync_state = 'sync') FROM pg_stat_replication
		WHERE state = 'streaming' AND application_name LIKE 'db-%'`
	fmt.Fprintln(p.progress,
		"Waiting for a primary and two standbys. 'orchctl ps' and 'orchctl logs db' show the progress.")
	return p.retry("the database is not ready", readyWait, func() error {
		found, err := p.output(inService(dbService, "member", "psql", "postgres", "-d", "postgres", "-XAtc", query))
		if err == nil && found != "t" {
			return errors.New("a standby is missing")
		}
		return err
	})
}

// connectToApp fails while a recovery is unfinished, because that loads app last.
func (p *installation) connectToApp() error {
	_, err := p.output(inService(dbService, "member", "psql", "app", "-XAtc", "SELECT"))
	return err
}

func (p *installation) waitForDatabase() error {
	if err := p.waitForMembers(); err != nil || p.connectToApp() == nil {
		return err
	}
	if mark, _ := p.output(inService(dbService, "member", "recovery", "get")); mark != "" { // an old image has none
		return errors.New("a recovery is unfinished; repeat 'orchctl postgres recover'")
	}
	return p.retry("the database is not ready", readyWait, p.connectToApp)
}
