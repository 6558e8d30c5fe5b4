package agent

import (
	"context"
	"errors"
	"fmt"

	"orch/agent/api"
)

// portOpener implements api.PortOpener.
type portOpener struct{ node *Node }

func (o portOpener) OpenPorts(ctx context.Context, id string) error {
	n := o.node
	if id != n.cfg.NodeID {
		peer, err := n.member.Peers.Client(id)
		if err != nil {
			return err
		}
		return peer.OpenPorts(ctx, id)
	}
	if err := n.deferral.End(n.checkDeferredPorts, n.openDeferredPorts); err != nil {
		return fmt.Errorf("%w: node %s cannot open its ports: %w", api.ErrBadRequest, id, err)
	}
	n.member.Views.Store.Poke() // the service addresses get their listeners
	return nil
}

// checkDeferredPorts requires the TLS port even without a certificate, because the node may open it at any time.
func (n *Node) checkDeferredPorts() error {
	if err := n.status.Ready(); err != nil {
		return err
	}
	for _, addr := range []string{n.cfg.ProxyAddr, n.cfg.Requests.TLSAddr} {
		if addr == tlsOff {
			continue
		}
		l, err := n.cfg.listenPublic(addr)
		if err != nil {
			return fmt.Errorf("%w; stop what uses it ('docker ps' or 'ss -ltnp' shows it)", err)
		}
		l.Close()
	}
	return nil
}

func (n *Node) openDeferredPorts() error {
	public, err := n.openPublicPorts()
	for _, l := range public {
		err = errors.Join(err, n.proxy.AddListener(n.ctx, l))
	}
	return err
}
