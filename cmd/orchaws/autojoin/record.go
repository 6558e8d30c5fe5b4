package autojoin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

// Record describes the cluster that the instances should join. It starts as the claim of one node,
// which then creates the cluster. The cluster's leader keeps it up to date.
type Record struct {
	Number  int    `json:"-"`       // starts at 1; the highest number is current; 0 means no record
	Creator string `json:"maker"`   // the node that created the record
	Cluster string `json:"cluster"` // empty while the cluster is being created
	Nodes   []Peer `json:"nodes"`
	Votes   int    `json:"votes"` // number of voters
	// Settled marks an established cluster, which only an operator may abandon.
	Settled bool `json:"settled"`
	// Restores is the number of the record whose lost cluster this one replaces, or 0.
	Restores int `json:"restores,omitempty"`
	Invitation
}

// Peer is a node of a cluster.
type Peer struct {
	ID   string `json:"id"`
	Addr string `json:"addr"` // host:port of its API
	Dead bool   `json:"-"`
}

// Invitation holds the credentials for joining a cluster. All fields are secret.
type Invitation struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"ends"` // when the token expires
	Uses    int       `json:"-"`
	// Renew is when the token should be replaced, long before it expires.
	Renew time.Time `json:"renew"`
	// Key decrypts the secrets in a snapshot of the cluster if all of its disks are lost.
	Key string `json:"key"`
}

// Store holds the records. Each method makes one request. Reads must be strongly consistent across
// instances.
type Store interface {
	// Read returns fs.ErrNotExist if there is no record with that number.
	Read(ctx context.Context, number int) ([]byte, error)
	// Create returns fs.ErrExist if the record already exists.
	Create(ctx context.Context, number int, text []byte) error
	Replace(ctx context.Context, number int, text []byte) error
}

// ReadRecord reads the record with the given number. If it does not exist, the result has Number 0.
func ReadRecord(ctx context.Context, store Store, number int) (Record, error) {
	text, err := store.Read(ctx, number)
	if errors.Is(err, fs.ErrNotExist) {
		return Record{}, nil
	}
	if err != nil {
		return Record{}, fmt.Errorf("read auto-join record %d: %w", number, err)
	}
	record := Record{}
	if err := json.Unmarshal(text, &record); err != nil || record.Creator == "" {
		return Record{}, fmt.Errorf("auto-join record %d is invalid (%w); delete it", number, cmp.Or(err, errors.New("it names no creator")))
	}
	record.Number = number
	return record, nil
}

// Newest returns the record with the highest number. The search starts at from, the highest number
// seen so far.
func Newest(ctx context.Context, store Store, from int) (Record, error) {
	newest := Record{}
	for number := max(1, from); ; number++ {
		record, err := ReadRecord(ctx, store, number)
		if err != nil {
			return Record{}, err
		}
		if record.Number == 0 && number == from && from > 1 {
			return Newest(ctx, store, 1) // the store has been cleared
		}
		if record.Number == 0 {
			return newest, nil
		}
		newest = record
	}
}

// Claim creates the record after newest, which announces that node is about to create a cluster. It
// returns fs.ErrExist if another node was first.
func Claim(ctx context.Context, store Store, newest Record, node string, restores int) error {
	return writeRecord(ctx, store.Create, Record{Number: newest.Number + 1, Creator: node, Restores: restores})
}

func writeRecord(ctx context.Context, write func(context.Context, int, []byte) error, record Record) error {
	text, err := json.MarshalIndent(record, "", "  ")
	if err == nil {
		err = write(ctx, record.Number, text)
	}
	if err != nil {
		return fmt.Errorf("write auto-join record %d: %w", record.Number, err)
	}
	return nil
}

// equivalent reports whether two records describe the same cluster state.
func (r Record) equivalent(other Record) bool {
	sameCluster := r.Cluster == other.Cluster && r.Votes == other.Votes && r.Settled == other.Settled
	sameSecrets := r.Token == other.Token && r.Key == other.Key
	return sameCluster && sameSecrets && slices.Equal(sortedAddresses(r.Nodes), sortedAddresses(other.Nodes))
}

func sortedAddresses(peers []Peer) (all []string) {
	for _, p := range peers {
		all = append(all, p.ID+" "+p.Addr)
	}
	slices.Sort(all)
	return all
}
