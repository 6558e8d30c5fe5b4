package apply_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// newRestoredCluster returns a cluster without services whose repository has backups of these keys, and
// writes blog.yaml, shop.yaml and wiki.yaml, each with a service db and a volume store.
func newRestoredCluster(t *testing.T, stored ...string) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		key, isList := strings.CutSuffix(strings.TrimPrefix(r.URL.Path, "/v1/volumes/"), "/backups")
		switch {
		case !isList:
		case slices.Contains(stored, "unreachable"):
			json.NewEncoder(w).Encode(api.VolumeBackups{Error: "the repository did not respond"})
		case slices.Contains(stored, key):
			json.NewEncoder(w).Encode(api.VolumeBackups{Backups: []api.BackupInfo{{ID: "4f1c09ab"}}})
		default:
			json.NewEncoder(w).Encode(api.VolumeBackups{})
		}
		return isList
	})
	for _, project := range []string{"blog", "shop", "wiki"} {
		clitest.WriteTestFile(t, project+".yaml", "name: "+project+"\nservices: {db: {image: postgres, volumes: ['store:/data']}}\nvolumes: {store: }\n")
	}
	return c
}

const shopFirst = "blog/blog-db:store shop/db:shop-store"

func TestRestoredVolumesReturnToTheirProjects(t *testing.T) {
	for name, restore := range map[string]func(*clitest.VolumeCluster){
		"tags": func(c *clitest.VolumeCluster) { c.RestoreVolume("store:blog", "shop-store:shop") },
		"twice": func(c *clitest.VolumeCluster) {
			c.RestoreVolume("store:blog", "shop-store:shop", "store:wiki", "shop-store")
		},
		"expected": func(c *clitest.VolumeCluster) {
			c.Commit(fsm.ExpectVolume{Key: "store", Project: "blog"})
			c.Commit(fsm.ExpectVolume{Key: "shop-store", Project: "shop"})
			c.RestoreVolume("store", "shop-store")
		},
	} {
		t.Run(name+"/open", func(t *testing.T) {
			c := newRestoredCluster(t)
			restore(c)
			clitest.OpenProjects(t, c.FakeLeader, "blog", "shop", "wiki")
			clitest.WantRefusal(t, "apply -f wiki.yaml --yes", "volume store belongs to project blog")
			clitest.MustRun(t, "apply", "-f", "shop.yaml")
			clitest.MustRun(t, "apply", "-f", "blog.yaml", "--separate")
			clitest.WantServices(t, c.FakeLeader, shopFirst)
		})
		t.Run(name+"/new", func(t *testing.T) {
			c := newRestoredCluster(t)
			restore(c)
			clitest.WantRefusal(t, "apply -f wiki.yaml --yes", "volume store belongs to project blog")
			clitest.MustRun(t, "apply", "-f", "shop.yaml")
			clitest.MustRun(t, "apply", "-f", "blog.yaml")
			clitest.WantServices(t, c.FakeLeader, "blog/db:store shop/shop-db:shop-store")
		})
		t.Run(name+"/isolated", func(t *testing.T) {
			c := newRestoredCluster(t)
			restore(c)
			clitest.Isolate(t, c.FakeLeader, "blog", "shop", "wiki")
			for _, file := range []string{"wiki.yaml", "shop.yaml", "blog.yaml"} {
				clitest.MustRun(t, "apply", "-f", file)
			}
			clitest.WantServices(t, c.FakeLeader, "blog/blog-db:store shop/shop-db:shop-store wiki/wiki-db:wiki-store")
		})
	}
}

func TestRestoreLeavesOwnersAlone(t *testing.T) {
	c := newRestoredCluster(t)
	c.RestoreVolumeAs("old-store", fsm.RestoreSource{Key: "store", Project: "blog", NameInFile: "store"})
	if owner, owned := c.View().VolumeOwner("old-store"); owned {
		t.Errorf("the volume of --as belongs to %q, want no owner", owner)
	}
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	c.RestoreVolume("store:blog", "shop-store:shop")
	if owner, _ := c.View().VolumeOwner("store"); owner != "shop" {
		t.Errorf("store belongs to %q, want it to stay with shop", owner)
	}
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes")
	clitest.WantServices(t, c.FakeLeader, "shop/db:store")
}

func TestBackupsWithoutAProjectNeedAChoice(t *testing.T) {
	c := newRestoredCluster(t, "store", "shop-store")
	clitest.OpenProjects(t, c.FakeLeader, "blog", "shop")
	c.RestoreVolume("store")
	clitest.WantRefusal(t, "apply -f shop.yaml --yes --separate", "orchctl volume restore shop-store")
	c.RestoreVolume("shop-store", "store")
	for _, flag := range []string{"", "--yes", "--dry-run", "--adopt"} {
		clitest.WantRefusal(t, "apply -f shop.yaml "+flag, "--use-volume store=store uses", "--use-volume store=shop-store uses")
		clitest.WantRefusal(t, "apply -f blog.yaml "+flag, "also restored: shop-store", "--use-volume store=blog-store starts empty")
	}
	clitest.WantRefusal(t, "apply -f blog.yaml --use-volume store=other", "expected blog-store")
	clitest.WantServices(t, c.FakeLeader, "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	clitest.MustRun(t, "apply", "-f", "blog.yaml", "--separate")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--use-volume", "store=shop-store")
	clitest.WantRefusal(t, "apply -f shop.yaml --use-volume store=store", "already has volume shop-store")
	clitest.WantServices(t, c.FakeLeader, shopFirst)
}

func TestRestoredVolumeIsChosenAtThePrompt(t *testing.T) {
	c := newRestoredCluster(t)
	c.RestoreVolume("shop-store")
	if _, err := clitest.OpenPseudoTerminal(t).WriteString("yes\nshop-store\n"); err != nil {
		t.Fatal(err)
	}
	clitest.WantRefusal(t, "apply -f shop.yaml", "nothing was done")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WantServices(t, c.FakeLeader, "shop/db:shop-store")
}

func TestOneProjectTakesItsRestoredVolumesWithoutAQuestion(t *testing.T) {
	c := newRestoredCluster(t, "store", "db-store")
	c.RestoreVolume("store", "db-store")
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\nservices: {db: {image: postgres, volumes: ['store:/a', 'db_store:/b']}}\nvolumes: {store: , db_store: }\n")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WantServices(t, c.FakeLeader, "shop/db:store:db-store")
}

func TestUnreachableRepositoryIsNoAnswer(t *testing.T) {
	c := newRestoredCluster(t, "unreachable")
	c.RestoreVolume("store")
	clitest.WantRefusal(t, "apply -f shop.yaml --yes", "did not respond", "--use-volume store=store")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--use-volume", "store=store")
	clitest.WantServices(t, c.FakeLeader, "shop/db:store")
}

func TestIsolatedProjectDoesNotStartEmptyBesideRestoredData(t *testing.T) {
	c := newRestoredCluster(t)
	clitest.Isolate(t, c.FakeLeader, "blog", "shop", "wiki")
	c.RestoreVolume("store", "shop-store")
	clitest.WantRefusal(t, "apply -f blog.yaml --yes", "--use-volume store=store uses")
	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--use-volume", "store=wiki-store")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.MustRun(t, "apply", "-f", "blog.yaml", "--use-volume", "store=store")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	clitest.WantServices(t, c.FakeLeader, "blog/blog-db:store shop/shop-db:shop-store wiki/wiki-db:wiki-store")
	if record, _ := c.View().Volume("store"); record.Project != "blog" || record.Unclaimed {
		t.Errorf("record = %+v, want it claimed by blog", record)
	}
}

func TestSpecOfAFormerlyIsolatedProjectFindsItsVolume(t *testing.T) {
	c := newRestoredCluster(t)
	c.RestoreVolume("shop-store:shop")
	clitest.WriteTestFile(t, "db.yaml", strings.Replace(nativeDB, "name: data", "name: store", 1))
	clitest.OpenProjects(t, c.FakeLeader, "shop")
	clitest.WantRefusal(t, "apply -f db.yaml -p shop --yes", "orchctl project isolate shop")
	clitest.Isolate(t, c.FakeLeader, "shop")
	clitest.MustRun(t, "apply", "-f", "db.yaml", "-p", "shop")
	clitest.WantServices(t, c.FakeLeader, "shop/shop-db:shop-store")
}

// A volume may have its project's prefix in the file, and is then not the file's volume without it.
func TestRestoredVolumeKeepsItsNameInTheFile(t *testing.T) {
	for _, file := range []string{"shop.yaml", "db.yaml"} {
		t.Run(file, func(t *testing.T) {
			c := newRestoredCluster(t)
			c.RestoreVolumeAs("shop-store", fsm.RestoreSource{Key: "shop-store", Project: "shop", NameInFile: "shop-store"})
			clitest.WriteTestFile(t, "db.yaml", strings.Replace(nativeDB, "name: data", "name: store", 1))
			clitest.MustRun(t, "apply", "-f", file, "-p", "shop", "--yes")
			clitest.WantServices(t, c.FakeLeader, "shop/db:store")
		})
	}
}

func TestChoiceThatCannotBeFollowedIsRefused(t *testing.T) {
	c := newRestoredCluster(t)
	c.RestoreVolume("store", "shop-store")
	clitest.OpenProjects(t, c.FakeLeader, "shop")
	clitest.WriteTestFile(t, "db.yaml", strings.Replace(nativeDB, "name: data", "name: store", 1))
	clitest.WantRefusal(t, "apply -f db.yaml -p shop --yes --use-volume store=shop-store", "write shop-store in the file")
	clitest.WantServices(t, c.FakeLeader, "")
}
