package worker

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"

	"orch/fsm"
)

// Labels of every container of a cluster. Cluster and node together say who owns
// it; the rest says which version of which row it is.
const (
	LabelCluster    = "orch.cluster"
	LabelNode       = "orch.node"
	LabelService    = "orch.service"
	LabelNumber     = "orch.number"
	LabelGeneration = "orch.generation"
	LabelCreated    = "orch.created" // index that placed the row: tells rows of one number apart
)

// suffixLen is the length of a name's cluster suffix, in hexadecimal digits: two
// clusters on one engine collide once in 16 million.
const suffixLen = 6

// rowKey names a row.
type rowKey struct {
	service string
	number  int
}

func (k rowKey) String() string { return fmt.Sprintf("%s/%d", k.service, k.number) }

func compareKeys(a, b rowKey) int {
	return cmp.Or(cmp.Compare(a.service, b.service), cmp.Compare(a.number, b.number))
}

// Name is the name of a row's container: service, number, generation and a short
// mark of the cluster. The same row always gives the same name.
func Name(clusterID string, row fsm.Container) string {
	sum := sha256.Sum256([]byte(clusterID))
	return fmt.Sprintf("%s-%d-%d-%s", row.Service, row.Number, row.Generation, hex.EncodeToString(sum[:])[:suffixLen])
}

// nodeLabels are the two that make a container this node's.
func (w *Worker) nodeLabels() map[string]string {
	return map[string]string{LabelCluster: w.cfg.ClusterID(), LabelNode: w.cfg.Node}
}

func (w *Worker) rowLabels(row fsm.Container) map[string]string {
	l := w.nodeLabels()
	l[LabelService] = row.Service
	l[LabelNumber] = strconv.Itoa(row.Number)
	l[LabelGeneration] = strconv.FormatUint(row.Generation, 10)
	l[LabelCreated] = strconv.FormatUint(row.Created, 10)
	return l
}

// rowKeyOf reads a container's key. Labels that make no key give one that no row
// has, so that the container is an orphan by itself.
func rowKeyOf(c Container) rowKey {
	n, err := strconv.Atoi(c.Labels[LabelNumber])
	if err != nil || n < 1 || c.Labels[LabelService] == "" {
		return rowKey{service: "unlabelled " + c.ID}
	}
	return rowKey{c.Labels[LabelService], n}
}

// versionOf reads which version of its row a container is; 0 is none.
func versionOf(c Container) rowVersion {
	generation, _ := strconv.ParseUint(c.Labels[LabelGeneration], 10, 64)
	created, _ := strconv.ParseUint(c.Labels[LabelCreated], 10, 64)
	return rowVersion{created, generation}
}

// rowVersion tells the containers of one number apart: the row's Created index and
// its generation.
type rowVersion struct{ created, generation uint64 }

func versionOfRow(r *fsm.Container) rowVersion {
	if r == nil {
		return rowVersion{}
	}
	return rowVersion{r.Created, r.Generation}
}

// groupByRow groups containers by their key.
func groupByRow(list []Container) map[rowKey][]Container {
	m := map[rowKey][]Container{}
	for _, c := range list {
		m[rowKeyOf(c)] = append(m[rowKeyOf(c)], c)
	}
	return m
}

func sortedKeys[A, B any](a map[rowKey]A, b map[rowKey]B) []rowKey {
	var keys []rowKey
	for k := range a {
		keys = append(keys, k)
	}
	for k := range b {
		if _, twice := a[k]; !twice {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, compareKeys)
	return keys
}
