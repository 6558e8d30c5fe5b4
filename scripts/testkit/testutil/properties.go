package testutil

import (
	"flag"
	"os"
	"testing"
)

// FixPropertyCases makes a plain go test try the same cases of rapid's property tests as `make test`, so that they
// cannot fail by chance. TestMain calls it. It leaves the slow tier, and rapid's own flags and variables, alone.
func FixPropertyCases() {
	flag.Parse()
	if os.Getenv(SlowVariable) == "1" {
		return
	}

	setDefault("rapid.seed", "RAPID_SEED", "1")
	if !testing.Short() {
		setDefault("rapid.checks", "RAPID_CHECKS", "20") // with -short, rapid itself takes a fifth of its 100
	}
}

// setDefault sets a flag, unless the user has set it or its variable.
func setDefault(name, variable, value string) {
	isSet := os.Getenv(variable) != ""
	flag.Visit(func(f *flag.Flag) { isSet = isSet || f.Name == name })
	if isSet {
		return
	}

	if err := flag.Set(name, value); err != nil {
		panic(err) // the package does not import rapid
	}
}
