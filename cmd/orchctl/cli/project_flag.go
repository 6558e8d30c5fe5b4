package cli

import (
	"os"

	"github.com/spf13/pflag"
)

// ProjectVariable is the environment variable that stands in for --project.
const ProjectVariable = "ORCH_PROJECT"

// projectFlag is the value of --project. It tells an empty name from none.
type projectFlag struct {
	name  string
	given bool
}

func (p *projectFlag) String() string { return p.name }
func (p *projectFlag) Type() string   { return "string" }

func (p *projectFlag) Set(name string) error {
	p.name, p.given = name, true
	return nil
}

// ProjectFlag returns the value that --project and --project-name share.
func (s *Session) ProjectFlag() pflag.Value { return &s.project }

// ExplicitProject returns the project of --project, or else of $ORCH_PROJECT, and whether one was given.
// An empty name that was given means the cluster's names. An empty variable counts as unset.
func (s *Session) ExplicitProject() (name string, given bool) {
	if s.project.given {
		return s.project.name, true
	}
	name = os.Getenv(ProjectVariable)
	return name, name != ""
}
