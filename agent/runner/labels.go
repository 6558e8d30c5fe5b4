package runner

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"orch/fsm"
)

// Labels on every container of a cluster. Cluster and node identify its owner. The others identify
// the row and its version.
const (
	LabelCluster    = "orch.cluster"
	LabelNode       = "orch.node"
	LabelService    = "orch.service"
	LabelNumber     = "orch.number"
	LabelGeneration = "orch.generation"
	LabelCreated    = "orch.created" // index that placed the row; distinguishes rows with the same number
)

// Labels that say whose output a container prints, also after its service is gone. Containers of
// earlier releases lack them.
const (
	LabelProject        = "orch.project"
	LabelProjectCreated = "orch.project-created" // fsm.Project.Created
	LabelServiceAdded   = "orch.service-added"   // fsm.Service.Added
	LabelRevision       = "orch.revision"
)

// suffixLen is the number of hex digits in a container name's cluster suffix. Two clusters on one
// engine collide with a chance of 1 in 16 million.
const suffixLen = 6

// rowKey identifies a row.
type rowKey struct {
	service string
	number  int
}

func (k rowKey) String() string { return fmt.Sprintf("%s/%d", k.service, k.number) }

func compareKeys(a, b rowKey) int {
	return cmp.Or(cmp.Compare(a.service, b.service), cmp.Compare(a.number, b.number))
}

// Name returns the name of a row's container: service, number, generation and a short hash of the
// cluster ID. The name is deterministic, so a repeated start finds the existing container. The hash
// only keeps apart two clusters that share an engine; labels determine who owns a container.
func Name(clusterID string, row fsm.Container) string {
	sum := sha256.Sum256([]byte(clusterID))
	return fmt.Sprintf("%s-%d-%d-%s", row.Service, row.Number, row.Generation, hex.EncodeToString(sum[:])[:suffixLen])
}

// nodeLabels returns the two labels that mark a container as owned by this node.
func (r *Runner) nodeLabels() map[string]string {
	return map[string]string{LabelCluster: r.cfg.ClusterID(), LabelNode: r.cfg.Node}
}

func (r *Runner) rowLabels(row fsm.Container) map[string]string {
	l := r.nodeLabels()
	l[LabelService] = row.Service
	l[LabelNumber] = strconv.Itoa(row.Number)
	l[LabelGeneration] = strconv.FormatUint(row.Generation, 10)
	l[LabelCreated] = strconv.FormatUint(row.Created, 10)
	return l
}

// infoLabels returns the labels for a container of a revision. They name the revision that required new
// containers, so that a later one which does not leaves the spares usable.
func infoLabels(v *fsm.State, service string, revision fsm.Revision) map[string]string {
	sv, _ := v.Service(service)
	project, _ := v.Project(sv.Spec.Project)
	first := revision.Number
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Number+1 == first && r.Build == revision.Build {
			first = r.Number
		}
	}
	return map[string]string{
		LabelProject: sv.Spec.Project, LabelProjectCreated: strconv.FormatUint(project.Created, 10),
		LabelServiceAdded: strconv.FormatInt(sv.Added, 10), LabelRevision: strconv.FormatUint(first, 10),
		labelGrace: time.Duration(revision.Spec.Grace).String(), labelVolumes: volumeNames(revision.Spec),
	}
}

// ReplicaOf returns what a container runs for its service: a number, "before", or the name of a job.
// It returns "" for a one-off container.
func ReplicaOf(c Container) string {
	if k, isTask := taskKeyOf(c); isTask {
		return cmp.Or(k.job, "before")
	}
	if k := rowKeyOf(c); k.number > 0 && c.Labels[LabelTask] == "" {
		return strconv.Itoa(k.number)
	}
	return ""
}

// rowKeyOf returns the key in a container's labels. If they are invalid, it returns a unique key
// that matches no row, which makes the container an orphan.
func rowKeyOf(c Container) rowKey {
	n, err := strconv.Atoi(c.Labels[LabelNumber])
	if err != nil || n < 1 || c.Labels[LabelService] == "" {
		return rowKey{service: "unlabelled " + c.ID}
	}
	return rowKey{c.Labels[LabelService], n}
}

// versionOf returns the row version that a container runs for, or zero if there is none.
func versionOf(c Container) rowVersion {
	if !c.Restart.At.IsZero() {
		return rowVersion{c.Restart.Created, c.Restart.Generation}
	}
	return labeledVersion(c)
}

// labeledVersion returns the row version that a container was created for.
func labeledVersion(c Container) rowVersion {
	generation, _ := strconv.ParseUint(c.Labels[LabelGeneration], 10, 64)
	created, _ := strconv.ParseUint(c.Labels[LabelCreated], 10, 64)
	return rowVersion{created, generation}
}

// rowVersion distinguishes containers with the same number by the row's Created index and
// generation.
type rowVersion struct{ created, generation uint64 }

func versionOfRow(r *fsm.Container) rowVersion {
	if r == nil {
		return rowVersion{}
	}
	return rowVersion{r.Created, r.Generation}
}

// groupByRow groups containers by row key. A kept container belongs to no row.
func groupByRow(list []Container) map[rowKey][]Container {
	m := map[rowKey][]Container{}
	for _, c := range list {
		if !c.IsKept() {
			m[rowKeyOf(c)] = append(m[rowKeyOf(c)], c)
		}
	}
	return m
}

func sortedKeys[A, B any](a map[rowKey]A, b map[rowKey]B) []rowKey {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.SortFunc(keys, compareKeys)
	return slices.Compact(keys)
}
