package appspec

import (
	"strings"
	"testing"
	"time"
)

func TestBeforeTimeoutIsValidated(t *testing.T) {
	for _, spec := range []Spec{{BeforeTimeout: Duration(time.Minute)}, {Before: []string{"migrate"}, BeforeTimeout: Duration(-time.Second)}} {
		spec.Name, spec.Image = "shop", "shop:1"
		if err := spec.WithDefaults().Validate(); err == nil || !strings.Contains(err.Error(), "before_timeout") {
			t.Errorf("before %q, timeout %v: error = %v, want one about before_timeout", spec.Before, spec.BeforeTimeout, err)
		}
	}
}
