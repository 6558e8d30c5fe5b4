package selection

import (
	"strings"
	"testing"

	"orch/agent/api"
)

func TestUserWithOnlyPreviewsIsToldToNameOne(t *testing.T) {
	p := Project{all: []api.ProjectInfo{{Name: "shop-a", PreviewOf: "shop", Scoped: true, Services: []api.ProjectService{{Name: "shop-a-web", NameInFile: "web"}}}}}
	if _, err := p.Service("web"); err == nil || !strings.Contains(err.Error(), "-p shop-a") {
		t.Errorf("web: error = %v, want the flag", err)
	}
	if target, err := p.Service("shop-a-web"); err != nil || target.Name != "shop-a-web" {
		t.Errorf("shop-a-web = %+v, %v; want that service", target, err)
	}
	p.all[0].Scoped = false
	if target, err := p.Service("web"); err != nil || target.Name != "web" {
		t.Errorf("web of an unscoped user = %+v, %v; want the cluster's name", target, err)
	}
}
