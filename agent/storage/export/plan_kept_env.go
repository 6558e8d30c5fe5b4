package export

import (
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planKeptEnv restores the variables of absent services, for the projects that return.
func (p *restorePlan) planKeptEnv() {
	for _, saved := range p.KeptEnv {
		isOwner := func(project exportedProject) bool { return project.Name == saved.Project }
		if !slices.ContainsFunc(p.Projects, isOwner) {
			continue
		}

		missing, err := p.after.MissingKeptEnv(saved)
		if len(missing.Variables) == 0 {
			continue
		}

		what := "the variables " + strings.Join(missing.Names(), ", ") + " of the absent service " + saved.Service
		if err == nil {
			err = p.addKeptEnv(missing)
		}
		if err != nil {
			p.lose(saved.Project, what, err)
			continue
		}
		p.report.Settings = append(p.report.Settings, what)
	}
}

// addKeptEnv adds a command for each variable, because together they may not fit into one.
func (p *restorePlan) addKeptEnv(kept fsm.KeptEnv) error {
	if p.before.AtLevel() < fsm.IntegrityLevel {
		return fsm.ErrLevel
	}
	for _, name := range kept.Names() {
		c := fsm.RestoreKeptEnv{Kept: kept, By: p.by}
		c.Kept.Variables = map[string]appspec.SetVariable{name: kept.Variables[name]}
		if err := p.try(c); err != nil {
			return err
		}
		p.prepare = append(p.prepare, c)
	}
	return nil
}
