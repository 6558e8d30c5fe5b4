package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/fsm/appspec"
)

// AcceptDays makes the duration flags of cmd and its subcommands accept a value such as 31d, and
// shows their defaults in that form.
func AcceptDays(cmd *cobra.Command) {
	accept := func(f *pflag.Flag) {
		if f.Value.Type() == "duration" {
			f.Value, f.DefValue = daysValue{f.Value}, DisplayValue(f.DefValue)
			if f.DefValue == "0s" { // pflag hides the zero default only of its own types, or in this form
				f.DefValue = "0"
			}
		}
	}
	cmd.Flags().VisitAll(accept)
	cmd.PersistentFlags().VisitAll(accept)
	for _, sub := range cmd.Commands() {
		AcceptDays(sub)
	}
}

type daysValue struct{ pflag.Value }

func (v daysValue) Set(text string) error {
	var d appspec.Duration
	if d.UnmarshalText([]byte(text)) == nil {
		text = time.Duration(d).String()
	}
	if v.Value.Set(text) == nil {
		return nil
	}

	if _, err := strconv.ParseUint(text, 10, 32); err == nil {
		return fmt.Errorf("expected a duration with a unit, such as %ss or %[1]sm", text)
	}
	return errors.New("expected a duration such as 30s, 5m or 2h")
}

// DisplayValue shortens a value that is a serialized duration, such as 744h0m0s, and leaves others alone.
func DisplayValue(value string) string {
	if d, err := time.ParseDuration(value); err == nil && strings.HasSuffix(value, "m0s") {
		return appspec.FormatDuration(d)
	}
	return value
}
