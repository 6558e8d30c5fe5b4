package gather

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

// Notice is what the machines know of the cluster that they are to be in. It is put up as the
// claim of one node, which then makes the cluster, and kept true by whoever leads that.
type Notice struct {
	Number  int    `json:"-"`       // from 1; the highest counts; 0 is none
	Maker   string `json:"maker"`   // the node that has put it up
	Cluster string `json:"cluster"` // empty while it is being made
	Nodes   []Peer `json:"nodes"`
	Votes   int    `json:"votes"`
	// Settled: it is given up by nobody but a person.
	Settled bool `json:"settled"`
	// Restores is the number of the notice whose cluster is lost, and which this one is made
	// to take the place of; 0 for none.
	Restores int `json:"restores,omitempty"`
	Invitation
}

// Peer is a node of a cluster.
type Peer struct {
	ID   string `json:"id"`
	Addr string `json:"addr"` // of its API, host:port
	Dead bool   `json:"-"`
}

// Invitation is what lets a node into a cluster. All of it is secret.
type Invitation struct {
	Token string    `json:"token"`
	Ends  time.Time `json:"ends"`
	Uses  int       `json:"-"`
	// Renew is when the token is to be exchanged, long before its end.
	Renew time.Time `json:"renew"`
	// Key opens the secrets in a snapshot of the cluster, when all of its disks are lost.
	Key string `json:"key"`
}

// Board is where notices are put up. Each method is one request, and what one machine has
// written all others read.
type Board interface {
	// Read returns fs.ErrNotExist where there is none of that number.
	Read(ctx context.Context, number int) ([]byte, error)
	// Create returns fs.ErrExist where somebody was quicker.
	Create(ctx context.Context, number int, text []byte) error
	Replace(ctx context.Context, number int, text []byte) error
}

// ReadNotice reads the notice of a number; where there is none its Number is 0.
func ReadNotice(ctx context.Context, b Board, number int) (Notice, error) {
	text, err := b.Read(ctx, number)
	if errors.Is(err, fs.ErrNotExist) {
		return Notice{}, nil
	}
	if err != nil {
		return Notice{}, fmt.Errorf("read notice %d: %w", number, err)
	}
	n := Notice{}
	if err := json.Unmarshal(text, &n); err != nil || n.Maker == "" {
		return Notice{}, fmt.Errorf("notice %d is none that this program has written (%v): remove it", number, err)
	}
	n.Number = number
	return n, nil
}

// Newest reads the notice that counts. There is none above it, and it is looked for from the
// number that was the newest before.
func Newest(ctx context.Context, b Board, from int) (Notice, error) {
	newest := Notice{}
	for number := max(1, from); ; number++ {
		n, err := ReadNotice(ctx, b, number)
		if err != nil {
			return Notice{}, err
		}
		if n.Number == 0 && number == from && from > 1 {
			return Newest(ctx, b, 1) // somebody has cleared the board
		}
		if n.Number == 0 {
			return newest, nil
		}
		newest = n
	}
}

// Claim says that a node is about to make a cluster, above the newest notice. It returns
// fs.ErrExist where another one was quicker.
func Claim(ctx context.Context, b Board, newest Notice, node string, restores int) error {
	return writeRecord(ctx, b.Create, Notice{Number: newest.Number + 1, Maker: node, Restores: restores})
}

func writeRecord(ctx context.Context, write func(context.Context, int, []byte) error, n Notice) error {
	text, err := json.MarshalIndent(n, "", "  ")
	if err == nil {
		err = write(ctx, n.Number, text)
	}
	if err != nil {
		return fmt.Errorf("write notice %d: %w", n.Number, err)
	}
	return nil
}

// equivalent says whether two notices tell the same.
func (n Notice) equivalent(o Notice) bool {
	return n.Cluster == o.Cluster && n.Votes == o.Votes && n.Settled == o.Settled && n.Token == o.Token && n.Key == o.Key &&
		slices.Equal(sortedAddresses(n.Nodes), sortedAddresses(o.Nodes))
}

func sortedAddresses(peers []Peer) (all []string) {
	for _, p := range peers {
		all = append(all, p.ID+" "+p.Addr)
	}
	slices.Sort(all)
	return all
}
