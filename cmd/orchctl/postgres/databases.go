package postgres

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/cmd/orchctl/app/service"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// printURL prints the URL that the image has printed, in the form that the driver needs.
func (p *installation) printURL(database string, d driver, url string) error {
	url = d.url(url)
	return p.PrintResult(map[string]string{"database": database, "url": url}, "%s", url)
}

// imageURL returns the URL of a database as the image prints it.
func (p *installation) imageURL(database string) (string, error) {
	if database == "app" {
		return p.output(inService(dbService, "member", "url"))
	}
	return p.output(p.onPrimary("databases", "url", database))
}

// dumpSoon is for a change, such as a new password, that a recovery from the previous dump would lack.
func (p *installation) dumpSoon(volume string) {
	if _, err := requestWith(p, (*api.Client).BackUpVolume, volume); err != nil {
		fmt.Fprintf(p.Stderr, "warning: no dump of %s has this change yet: %v\n", volume, err)
	}
}

// createOptions are the arguments of create.
type createOptions struct {
	name, project string
	extensions    []string
	driver        *driver
	attach        bool
	env           service.EnvFlags
}

func (c *commands) createCommand() *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use: "create NAME [--project PROJECT]", Short: "Create a database and its role, and print its URL",
		Long: `Create a database and a role that can connect to no other, and print the URL. Repeating the
command repairs both, adds extensions, and prints the same URL.

--project lets that project call the database, or with previews:PROJECT its previews.
$ORCH_PROJECT does not count.`,
		Example: "  orchctl postgres create shop --project shop --attach\n" +
			"  orchctl postgres create search --extension vector --driver node",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.name, o.project = args[0], c.ProjectFlag().String()
			plain := strings.TrimPrefix(o.project, appspec.PreviewsPrefix)
			if o.project != "" && fsm.ValidateProject(plain, fsm.ProjectSettings{}) != nil {
				return fmt.Errorf("--project %s: expected the name of a project", o.project)
			}
			if o.name == "app" && cmd.Flags().Changed("attach") {
				return errors.New("--attach: the database app cannot be attached; create one for the project")
			}
			return c.open(cmd, needPrimary, o.create)
		},
	}

	o.driver = addDriverFlag(cmd)
	cmd.Flags().StringSliceVar(&o.extensions, "extension", nil,
		"Install the extension `NAME`, such as vector; may be repeated")
	cmd.Flags().BoolVar(&o.attach, "attach", false, "Set "+attachedVariable+" in services of the project")
	o.env.Add(cmd)
	return cmd
}

func (o *createOptions) create(p *installation) error {
	p.progress = p.Stderr // scripts read the URL
	if err := p.checkAlias(); err != nil {
		return err
	}

	if len(o.extensions) > 0 {
		if err := p.requireCurrentImage("--extension"); err != nil {
			return err
		}
	}

	url, err := p.imageURL(o.name)
	if err != nil && !errors.As(err, new(programError)) { // the program fails if the database is new
		return err
	}

	checked, err := o.checkAttach(p, url)
	if err != nil {
		return err
	}

	created, err := p.databases("create the database "+o.name, append([]string{"create", o.name}, o.extensions...)...)
	if err != nil {
		return err
	}

	if slices.Contains(o.extensions, "vector") {
		p.warnOfOldPgvector()
	}
	if o.name != "app" {
		url = created
	}

	if db := p.specs[dbService]; o.project != "" && !slices.Contains(db.SharedWith, o.project) {
		db.SharedWith = append(db.SharedWith, o.project)
		if err := p.applyQuietly(0, db); err != nil {
			return err
		}
	}

	if o.project == "" {
		cli.PrintLine(p.Stderr, "note: a new project is isolated, and can call the database only after "+
			"'orchctl postgres create %s --project PROJECT'", o.name)
	}

	p.dumpSoon(allDumps)
	if err := p.printURL(o.name, *o.driver, url); err != nil || !o.attach {
		return err
	}

	change := attachRequest(o.name, *o.driver, url, checked.Services...)
	change.Replaces, change.Why = checked.Replaces, "attach database "+o.name
	return o.env.Run(p.cmd, p.progressSession(), p.client, change)
}

// checkAlias makes sure that the host in the URLs leads to db, from every project.
func (p *installation) checkAlias() error {
	projects, err := request(p, (*api.Client).Projects)
	if err != nil {
		return err
	}

	_, isTaken := p.overview.Services[dbAlias]
	for _, project := range projects {
		if project.Name == ownProject && project.Isolated {
			return errors.New("the project postgres is isolated, so other projects cannot resolve orch-postgres")
		}
		isTaken = isTaken || slices.ContainsFunc(project.Services, func(s api.ProjectService) bool {
			return s.Name != dbService && slices.Contains(s.Aliases, dbAlias)
		})
	}

	if isTaken || !slices.Contains(p.specs[dbService].Aliases, dbAlias) {
		return errors.New("the name orch-postgres must be an alias of db, and of nothing else; " +
			"run 'orchctl postgres update', or rename the other service")
	}

	return nil
}

// databaseInfo is a line of ls.
type databaseInfo struct {
	Name        string   `json:"name"`
	Owner       string   `json:"owner"`
	Bytes       int64    `json:"bytes"`
	Connections int      `json:"connections"`
	Attached    []string `json:"attached"`
}

func (c *commands) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the databases", Args: cobra.NoArgs,
		Example: "  orchctl postgres ls",
		RunE:    c.run(needPrimary, (*installation).list),
	}
}

func (p *installation) list() error {
	tooOld := p.requireCurrentImage("-o json")
	if tooOld != nil && p.Output != "json" { // an old image has only its own list
		return p.stream(p.ctx, "list the databases", p.onPrimary("databases", "list"), nil, p.Stdout)
	}
	if tooOld != nil {
		return tooOld
	}

	var list []databaseInfo
	if err := p.outputJSON(p.onPrimary("databases", "list", "--json"), &list); err != nil {
		return err
	}

	attached, absent, err := p.attached()
	if err != nil {
		return err
	}

	for i, d := range list {
		list[i].Attached = append([]string{}, attached[d.Name]...)
	}

	return p.Print(list, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tOWNER\tSIZE\tCONNECTIONS\tATTACHED")
		for _, d := range list {
			cli.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", d.Name, d.Owner, units.BytesSize(float64(d.Bytes)), d.Connections,
				cli.OrDash(strings.Join(append(d.Attached, absent[d.Name]...), ",")))
		}
	})
}

func (c *commands) urlCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "url [NAME]", Short: "Print the URL of a database, with its password; the default is app",
		Example: "  orchctl postgres url shop --driver node", Args: cobra.MaximumNArgs(1),
	}

	d := addDriverFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, n := "app", needServices
		if len(args) > 0 && args[0] != name {
			name, n = args[0], needPrimary
		}

		return c.open(cmd, n, func(p *installation) error {
			url, err := p.imageURL(name)
			if err != nil {
				return err
			}
			return p.printURL(name, *d, url)
		})
	}

	return cmd
}

func (c *commands) passwordCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "password NAME", Short: "Change the password of a database, and print the new URL",
		Long:    "Change the password of a database, print the new URL, and give it to the attached services.",
		Example: "  orchctl postgres password shop", Args: cobra.ExactArgs(1),
	}

	d := addDriverFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if name == "app" {
			return errors.New("the password of app is the secret APP_PASSWORD of db; " +
				"change it in the output of 'orchctl get db', and apply that")
		}

		return c.open(cmd, needPrimary, func(p *installation) error {
			p.progress = p.Stderr // scripts read the URL
			url, err := p.databases("change the password of "+name, "password", name)
			if err != nil {
				return err
			}

			printErr := p.printURL(name, *d, url)
			p.dumpSoon(allDumps)
			services, err := p.updateAttached(name, url)
			if err == nil && len(services) == 0 {
				fmt.Fprintln(c.Stderr,
					"Open connections continue. New ones need this URL, so give it to the application now.")
			}

			return errors.Join(printErr, err)
		})
	}

	return cmd
}

func (c *commands) dropCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "drop NAME", Short: "Delete a database and its role", Args: cobra.ExactArgs(1),
		Example: "  orchctl postgres drop shop",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if !yes && !cli.StdinIsTerminal(cmd) {
				return fmt.Errorf("drop deletes the database %s with all its data; confirm that with --yes", name)
			}

			return c.open(cmd, needPrimary, func(p *installation) error {
				attached, absent, err := p.attached()
				if err != nil {
					return err
				}
				if services := append(attached[name], absent[name]...); len(services) > 0 {
					fmt.Fprintf(c.Stderr, "warning: the database %s is attached to %s; "+
						"'orchctl env unset DATABASE_URL -p PROJECT' removes its URL\n", name, strings.Join(services, ", "))
				}

				if err := c.Confirm(cmd, yes, "Delete the database "+name+" with all its data?"); err != nil {
					return err
				}
				if _, err := p.databases("drop the database "+name, "drop", name); err != nil {
					return err
				}

				if len(p.specs[dbService].SharedWith) > 0 {
					fmt.Fprintln(c.Stderr, "The shared_with of db is unchanged; a project may use another database.")
				}

				return c.Print(map[string]string{"dropped": name}, func(io.Writer) {}) // the program has said so
			})
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	return cmd
}

func (c *commands) actsSpecCommand() *cobra.Command {
	return &cobra.Command{
		Use: "acts-spec", Short: "Print a spec that runs acts on the database app", Args: cobra.NoArgs,
		Example: "  orchctl postgres acts-spec | orchctl apply -f - --yes",
		RunE:    c.run(needServices, (*installation).printActsSpec),
	}
}

func (p *installation) printActsSpec() error {
	url, err := p.imageURL("app")
	if err != nil {
		return err
	}

	file, err := files.ReadFile("acts.yaml")
	if err != nil {
		return err
	}

	spec, err := actsSpec(file, url)
	if err != nil {
		return err
	}

	text, err := specfile.Marshal(spec)
	if err != nil {
		return err
	}

	return p.PrintResult(spec, "%s", strings.TrimSpace(string(text)))
}
