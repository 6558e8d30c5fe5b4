package proxy

import (
	"net/http"
	"strings"
	"testing"
)

func TestStoppedServiceAnswersAtOnceAndIsRecordedWithItsClient(t *testing.T) {
	table := untimedTable()
	table.Services[0].Stopped = true
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		recorded := make(chan RecordedRequest, 1)
		record := func(r RecordedRequest) {
			r.ID = strings.Clone(r.ID)
			recorded <- r
		}

		c := pp.start(t, Config{Hold: noTimeout, RecordRequest: record}, table)
		if resp, _ := c.get(t, "/", "X-Request-Id", "abc"); resp.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("status = %d, want 503", resp.StatusCode)
		}

		r := await(t, recorded, "the record")
		if r.Reason != errServiceStopped.reason || r.ID != "abc" || !r.Client.IsLoopback() {
			t.Errorf("record = %+v, want the reason, the ID abc and the client", r)
		}
	})
}
