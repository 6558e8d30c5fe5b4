package main

import (
	"fmt"
	"io"

	"orch/agent/api"
)

// printBeforePlan prints the plan's note and warning about the before command.
func printBeforePlan(w io.Writer, p *api.PlanBefore) {
	if p == nil {
		return
	}
	if p.Note != "" {
		fmt.Fprintf(w, "  note:\tthe before command %s\n", p.Note)
	}
	if p.Warning != "" {
		fmt.Fprintf(w, "  warning:\t%s\n", p.Warning)
	}
}
