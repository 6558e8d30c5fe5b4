package chaos

import (
	"testing"
	"time"

	"orch/scripts/test/chaos/observed"
)

func TestShopRecoveryIsCountedFromRedisBeingHealthyElsewhere(t *testing.T) {
	const second = 1_000_000
	redisOn := func(node string, at int64) observed.Sample {
		return observed.Sample{At: at * second, Rows: []observed.Row{{Service: redisName, Node: node, Status: true}}}
	}
	request := func(to string, at, took int64, fault string) observed.Request {
		return observed.Request{To: to, At: at * second, Took: took * second, Fault: fault}
	}
	r := &Record{
		Injections: []Injection{{Node: "n3", IP: "ip3", From: 5 * second, Reverting: 65 * second}},
		Nodes:      []Node{{ID: "n1", Samples: []observed.Sample{redisOn("n3", 6), redisOn("n1", 20)}}},
		shopRequests: []observed.Request{
			request("ip1", 15, 7, ""), request("ip3", 30, 1, "lost"), request("ip1", 40, 1, ""),
			request("ip1", 70, 1, "Redis is moving back"),
		},
	}
	if took, err := shopRecoveryTime(r); took != 2*time.Second || err != nil {
		t.Errorf("recovery time = %s, %v, want 2s", took, err)
	}

	r.shopRequests = append(r.shopRequests, request("ip2", 50, 15, "timeout"))
	if violations := checkShopRecovers(r); len(violations) != 1 {
		t.Errorf("violations = %q, want one for the request that hung", violations)
	}
}
