package exec

import (
	"orch/agent/engine"
	"orch/agent/worker"
)

// EngineSpec converts the worker's description of a container for the engine.
func EngineSpec(s worker.Spec) engine.Spec {
	spec := engine.Spec{
		Name: s.Name, Image: s.Image, ImageID: s.ImageID, Labels: s.Labels, Env: s.Env, Entrypoint: s.Entrypoint, Command: s.Command,
		WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, Tmpfs: s.Tmpfs, Writable: s.Writable, Capabilities: s.Capabilities,
		HostIP: s.HostIP, HostPort: s.HostPort, ContainerPort: s.ContainerPort, Unpublished: s.Unpublished,
		MemoryBytes: s.MemoryBytes, NanoCPUs: s.NanoCPUs, PidsLimit: s.PidsLimit,
		DNS: s.DNS, Search: s.Search, Hosts: s.Hosts, User: s.User, LogMaxSize: s.LogMaxSize, LogMaxFiles: s.LogMaxFiles,
		WaitForSlot: s.WaitForSlot, StartWhenPortFree: s.StartWhenPortFree,
		Hostname: s.Hostname, Init: s.Init, InitOptional: s.InitOptional, ShmBytes: s.ShmBytes, Ulimits: map[string]engine.Ulimit{},
		SwapBytes: s.SwapBytes, TmpfsOptions: s.TmpfsOptions, ImageTmp: s.ImageTmp, AllowSetuid: s.AllowSetuid,
		TTY: s.TTY, StdinOpen: s.StdinOpen, Groups: s.Groups, Sysctls: s.Sysctls, NoNetwork: s.NoNetwork,
	}
	for name, limit := range s.Ulimits {
		spec.Ulimits[name] = engine.Ulimit(limit)
	}
	for _, f := range s.OwnedFiles {
		spec.OwnedFiles = append(spec.OwnedFiles, engine.OwnedFile(f))
	}
	for _, m := range s.Mounts {
		spec.Mounts = append(spec.Mounts, engine.Mount(m))
	}
	return spec
}
