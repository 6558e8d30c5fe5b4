package storage

import (
	"context"
	"io"

	"orch/agent/api"
	"orch/agent/storage/volumecopy"
)

// VolumeAccess gives the API's volume routes this node's volume directory. OneOffs counts the starts
// and ends of the one-off containers that use a volume.
func (nv *Volumes) VolumeAccess(oneOffs func(key string) uint64) *api.VolumeAccess {
	return &api.VolumeAccess{
		Node: nv.Store.Node, Store: nv.Store, Peer: nv.peers.Client, InUse: nv.Runner.VolumeInUse, OneOffs: oneOffs, Usage: volumecopy.Usage,
		Downloads: nv.restoreProgress.downloads,
		Room:      nv.Store.Room,
		Export: func(ctx context.Context, w io.Writer, dir string) error {
			_, err := nv.copier.Export(ctx, w, dir)
			return err
		},
		Import: func(ctx context.Context, r io.Reader, dir string, minFree int64) error {
			_, err := nv.copier.Import(ctx, r, dir, minFree)
			return err
		},
	}
}

// RestoreAccess gives the API's restore routes the backups and standby copies.
func (nv *Volumes) RestoreAccess() *api.RestoreAccess {
	return &api.RestoreAccess{Now: nv.clock.Now, FindBackup: nv.findBackup, HasForeignBackups: nv.hasForeignBackups,
		ExportStandby: nv.exportStandby, WriteDump: nv.writeDump, WriteFiles: nv.writeFiles}
}
