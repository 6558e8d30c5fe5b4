package main

import (
	"fmt"
	"io"

	"orch/agent/api"
)

// beforeLines prints what a plan says about the before command.
func beforeLines(w io.Writer, p *api.PlanBefore) {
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
