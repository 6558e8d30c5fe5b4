package cluster

import (
	"context"
	"fmt"
	"os"
	"time"

	"orch/fsm"
)

// machineMemoryMiB returns the memory that the kernel can give to processes.
func machineMemoryMiB() (int64, error) {
	f, err := os.Open("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var kiB int64
	if _, err := fmt.Fscanf(f, "MemTotal: %d kB", &kiB); err != nil {
		return 0, fmt.Errorf("read MemTotal in %s: %w", f.Name(), err)
	}
	return kiB >> 10, nil
}

// ReportMemory keeps this node's memory size in the state until ctx is done. It continues after the
// first report, because the level may be raised, or the node may join again, at any time.
func (m *Member) ReportMemory(ctx context.Context) error {
	total, err := machineMemoryMiB()
	if err != nil {
		m.log.Warn("memory size unknown; placement assumes that this node has enough", "reason", err)
		return nil
	}

	changed, unsubscribe := m.Views.Subscribe()
	defer unsubscribe()

	for {
		wake, retry := changed, (<-chan time.Time)(nil)
		v := m.Views.Committed()
		if self, member := v.Node(m.cfg.NodeID); member && v.AtLevel() >= fsm.MemoryLevel && self.MemoryMiB != total {
			timeoutCtx, cancel := m.Peers.WithTimeout(ctx, checkInterval)
			if _, err := m.Proposer.Propose(timeoutCtx, fsm.ReportMemory{Node: self.ID, MemoryMiB: total}); err != nil {
				m.log.Debug("memory not reported; retrying", "reason", err)
			}
			cancel()
			wake, retry = nil, time.After(checkInterval)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-retry:
		}
	}
}
