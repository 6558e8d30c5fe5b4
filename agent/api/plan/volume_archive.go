package plan

import (
	"fmt"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ImportOptions control where an archive is imported.
type ImportOptions struct {
	Node    string // empty for the volume's node
	Replace bool   // existing data may be replaced
	// TakeOver marks the data. It may replace those of an unfinished take-over of the same project.
	TakeOver fsm.TakeOver
}

// ImportPlan describes what an import does.
type ImportPlan struct {
	Volume string `json:"volume"`
	Node   string `json:"node"`
	// Replaces is set if the volume has data. Epoch is that of the existing data; the imported data
	// gets a higher one.
	Replaces bool   `json:"replaces"`
	Epoch    uint64 `json:"epoch"`
	// Room is how many bytes the node can take. Only the dry run of a take-over has it.
	Room int64 `json:"room,omitempty"`
}

// Import returns what an import would do, or why it is refused. self is the node that handles
// the request.
func Import(v *fsm.State, key, self string, options ImportOptions) (ImportPlan, error) {
	if err := v.VolumeImportable(key); err != nil {
		return ImportPlan{}, err
	}

	record, _ := v.Volume(key)
	hasRecordedData := record.Node != "" && record.State != fsm.VolumeNew && !record.Missing
	plan := ImportPlan{
		Volume: key, Node: options.Node, Epoch: record.Epoch,
		Replaces: len(v.DataLocations(key)) > 0 || hasRecordedData,
	}

	var err error
	if plan.Node == "" {
		plan.Node, err = chooseImportNode(v, key, self)
	} else {
		err = checkImportNode(v, key, plan.Node)
	}

	repeatsTakeOver := record.TakeOver.IsUnfinished() && record.TakeOver.Project == options.TakeOver.Project
	if err == nil && plan.Replaces && !options.Replace && !repeatsTakeOver {
		err = fmt.Errorf("%w: volume %s has data, which the import would replace: add --yes to confirm", fsm.ErrVolumeConflict, key)
	}

	return plan, err
}

func chooseImportNode(v *fsm.State, key, self string) (string, error) {
	if record, _ := v.Volume(key); record.Node != "" {
		if node := LiveNodeAt(v, record.Node); node != "" {
			return node, nil
		}
		return "", fmt.Errorf("%w: volume %s is on %s: start that node, or import to another one with --node", fsm.ErrNodeDown, key, record.Node)
	}
	candidates := append(v.DataLocations(key), self)
	for _, n := range v.Nodes {
		candidates = append(candidates, n.ID)
	}
	for _, node := range candidates {
		if checkImportNode(v, key, node) == nil {
			return node, nil
		}
	}
	return "", checkImportNode(v, key, self)
}

// checkImportNode refuses a node on which the volume's users could not run.
func checkImportNode(v *fsm.State, key, node string) error {
	n, _ := v.Node(node)
	record, _ := v.Volume(key)
	if v.SameLocation(record.Node, node) && LiveNodeAt(v, node) == node {
		return nil
	}
	if n.Status != fsm.NodeAlive || n.Leaving() {
		return fmt.Errorf("%w: %s is down, drained or leaving", fsm.ErrNodeDown, node)
	}
	for _, other := range v.VolumeGroup(key) {
		if other.Key != key && !other.Missing && LiveNodeAt(v, other.Node) != "" && !v.SameLocation(other.Node, node) {
			return fmt.Errorf("%w: volume %s is mounted together with %s, which is on %s: import it there, or run 'orchctl volume move %[3]s %[5]s' first",
				fsm.ErrVolumeConflict, key, other.Key, other.Node, node)
		}
	}
	name, _, _ := appspec.ParseVolumeKey(key)
	return checkLabels(v, name, node)
}

// ExportSource returns the node to read a key from. node is the user's choice, or empty.
func ExportSource(v *fsm.State, key, node string) (string, error) {
	if err := CheckNotReplicated(v, key); err != nil {
		return "", err
	}

	var locations []string
	for _, info := range VolumeList(v) {
		if info.Name != key || info.Node == "" || info.Status == VolumeRemoving {
			continue
		}
		if node != "" && !v.SameLocation(info.Node, node) {
			continue
		}

		locations = append(locations, info.Node)
		if info.Recorded {
			break
		}
	}

	switch {
	case len(locations) == 0 && node != "":
		return "", fmt.Errorf("%w: node %s has no directory %q", fsm.ErrNoSuchVolume, node, key)
	case len(locations) == 0:
		return "", fmt.Errorf("%w: no node has a directory %q", fsm.ErrNoSuchVolume, key)
	case len(locations) > 1:
		return "", fmt.Errorf("%w: volume %s has a directory on each of %s: choose one with --node",
			fsm.ErrVolumeAmbiguous, key, strings.Join(locations, ", "))
	case LiveNodeAt(v, locations[0]) == "":
		return "", fmt.Errorf("%w: volume %s is on %s: start that node", fsm.ErrNodeDown, key, locations[0])
	}

	return LiveNodeAt(v, locations[0]), nil
}
