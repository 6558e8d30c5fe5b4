package selection_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestVolumeNameThatBeginsLikeItsProject(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Commit(fsm.PutProject{Name: "shop", Isolated: true})
	clitest.WantRejected(t, "volume rm -p shop shop_data --yes", "could mean shop-data or shop-shop-data")
	const file = "name: shop\nservices: {db: {image: pg, volumes: ['data:/a']}}\nvolumes: {data: , shop_data: , ext: {external: true}}\n"
	clitest.WriteTestFile(t, "compose.yaml", file)
	for range 2 { // the second time, data is called shop-data
		for name, want := range map[string]string{"shop_data": "shop-shop-data", "shop-data": "shop-shop-data", "shop-shop-data": "shop-shop-data", "ext": "ext"} {
			clitest.WantRejected(t, "volume rm -p shop --yes "+name, `"`+want+`"`)
		}
		clitest.MustRun(t, "apply", "--yes")
	}
}

func TestPrintedVolumeNamesAreAccepted(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	const services = "\nservices: {%s: {image: pg, volumes: ['./files:/a', '/cache']}}\n"
	clitest.WriteTestFile(t, "compose.yaml", "name: blog"+fmt.Sprintf(services, "blog")) // it takes the plain name
	clitest.MustRun(t, "apply", "--yes")

	c.Commit(fsm.PutProject{Name: "shop", Isolated: true})
	clitest.WriteTestFile(t, "compose.yaml", "name: shop"+fmt.Sprintf(services, "store"))
	out, notes, err := clitest.RunWithStreams(t, "apply --yes")
	if err != nil {
		t.Fatal(err)
	}

	for _, pattern := range []string{`files-[0-9a-f]{6}`, `store-cache-[0-9a-f]{6}`} {
		name := regexp.MustCompile(pattern).FindString(out + notes)
		if name == "" {
			t.Fatalf("apply has printed no %s:\n%s%s", pattern, out, notes)
		}
		for _, args := range []string{name, "shop-" + name, name + " -p shop", "shop-" + name + " -p shop"} {
			clitest.WantText(t, clitest.MustRun(t, strings.Fields("volume backups -o json "+args)...), `"shop-`+name)
		}
	}
}
