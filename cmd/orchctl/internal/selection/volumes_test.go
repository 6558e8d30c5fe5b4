package selection_test

import (
	"testing"

	"orch/cmd/orchctl/internal/clitest"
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
