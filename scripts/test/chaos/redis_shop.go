package chaos

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"orch/scripts/test/chaos/observed"
	"orch/scripts/test/machines"
)

// The shop is gunicorn with a pool of connections to Redis, and no timeouts. Its health check does not
// need a free thread, so no restart hides threads that hang.
const (
	shopHost  = "redis-shop.example.com"
	shopName  = "redis-shop"
	redisName = "cache"

	redisSpec = `name: cache
image: redis-shop:1
protocol: tcp
container_port: 6379
port_base: 8400
command: [redis-server, --protected-mode, "no", --save, ""]
scale: {min: 1, max: 1}
rollout: {steady: 1s, healthy_within: 2m}
`
	shopSpec = `name: redis-shop
image: redis-shop:1
hosts: [` + shopHost + `]
container_port: 8000
port_base: 8500
command: [gunicorn, --bind, "0.0.0.0:8000", --threads, "4", --chdir, /srv, shop]
files: [{target: /srv/shop.py, content: %q}]
health: {type: tcp, start_timeout: 1m}
scale: {min: 3, max: 3}
rollout: {steady: 1s, healthy_within: 2m}
`
)

//go:embed testdata/shop.py
var shopSource string

// shopRecoveryLimit is how long after Redis the shop may recover on busy cores. The target is 5 s.
const shopRecoveryLimit = 15 * time.Second

var (
	redisShop    = &fixture{deploy: (*Harness).deployShop, remove: (*Harness).removeShop, visitsShop: true}
	shopRecovers = property{"the shop serves again soon after Redis is healthy", checkShopRecovers}
)

func redisLostCase() Case {
	// The machine must fall silent, but after a test machine's power cut the host's kernel may close connections.
	// Its return also ends them, so it stays away for long.
	steps := singleFault(redisMachine, disconnected.withFixture(redisShop), 45*time.Second)
	description := "the machine of Redis vanishes from the network, under a connection pool without timeouts"
	return Case{"redis-lost", description, longRecovery, steps, []property{shopRecovers}}
}

func (h *Harness) deployShop(ctx context.Context) error {
	return h.deployWithShopImage(ctx, redisSpec, fmt.Sprintf(shopSpec, shopSource))
}

func (h *Harness) deployWithShopImage(ctx context.Context, specs ...string) error {
	const load = `set -eo pipefail; image=$(scripts/test/chaos/redis-image)
for machine; do
  docker exec $machine docker image inspect $image &>/dev/null ||
    docker save $image | docker exec -i $machine docker load -q
  docker exec $machine sh -c "docker tag $image redis-shop:1 && sync -f /var"
done`
	cmd := exec.CommandContext(ctx, "bash", "-c", load, "load")
	cmd.Dir = h.root
	for _, m := range h.Machines {
		cmd.Args = append(cmd.Args, m.Name)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("load the image of Redis: %w\n%s", err, out)
	}

	for _, spec := range specs {
		if _, err := h.Machines[0].Exec(ctx, "orchctl apply --yes --wait 5m -f - <<'END'\n"+spec+"END"); err != nil {
			return err
		}
	}
	return nil
}

// removeShop may be called twice.
func (h *Harness) removeShop(ctx context.Context) (err error) {
	for _, name := range []string{shopName, redisName} {
		exists := "orchctl history " + name + " &>/dev/null"
		remove := "if " + exists + "; then orchctl delete --yes " + name + "; fi; " + retryCommand("! "+exists)
		err = errors.Join(err, shellAction(remove)(h.Machines[0], ctx))
	}
	return err
}

// findRedis returns the machine on which Redis is healthy.
func (r *caseRun) findRedis() ([]*machines.Machine, error) {
	node := redisNode(r.watchers[r.targets[InitialLeader]].last())
	i := slices.IndexFunc(r.Machines, func(m *machines.Machine) bool { return m.Instance == node })
	if i < 0 {
		return nil, errors.New("no container of Redis is healthy")
	}
	return r.Machines[i : i+1], nil
}

// redisNode returns the node on which Redis is healthy, or "".
func redisNode(sample observed.Sample) string {
	for _, row := range sample.Rows {
		if row.Service == redisName && row.Status {
			return row.Node
		}
	}
	return ""
}

// shopRecoveryTime returns the time from Redis being healthy on another machine until the end of the last
// request that failed or had to wait for it. Only the surviving machines count, and only while the fault lasts.
func shopRecoveryTime(r *Record) (time.Duration, error) {
	fault := r.Injections[0]
	samples := r.freshSamples()
	i := slices.IndexFunc(samples, func(s nodeSample) bool {
		node := redisNode(s.Sample)
		return s.At > fault.From && node != "" && node != fault.Node
	})
	if i < 0 {
		return 0, errors.New("no container of Redis became healthy on another machine")
	}
	healthyAt := samples[i].At

	recoveredAt := healthyAt
	var lastServedAt int64
	for _, q := range r.shopRequests {
		if q.To == fault.IP || q.At >= fault.Reverting {
			continue
		}
		if q.Failed() || q.At < healthyAt {
			recoveredAt = max(recoveredAt, q.End())
		} else {
			lastServedAt = max(lastServedAt, q.At)
		}
	}
	if lastServedAt < recoveredAt {
		return 0, errors.New("the shop did not recover before the machine returned")
	}

	return time.Duration(recoveredAt-healthyAt) * time.Microsecond, nil
}

func checkShopRecovers(r *Record) []string {
	took, err := shopRecoveryTime(r)
	if err != nil {
		return []string{err.Error()}
	}
	if took > shopRecoveryLimit {
		return []string{fmt.Sprintf("it took %.1f s, the limit is %s", took.Seconds(), shopRecoveryLimit)}
	}
	return nil
}
