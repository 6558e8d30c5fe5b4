package chaos

// Disks that do not take what is written.
var (
	diskFull = shellFault("the disk is full",
		// What the log has room for is given back first: else it would go on for minutes.
		"systemctl kill --signal=STOP --kill-whom=main orchd; fallocate --dig-holes /var/lib/orchd/raft.db || true; head -c 300M /dev/zero >/var/lib/orchd/filler || true; systemctl kill --signal=CONT --kill-whom=main orchd; "+
			retryCommand("orchctl status | grep -q 'fenced.*no space left'"),
		"rm /var/lib/orchd/filler").withFixture(smallDisk)
	// No file system lets itself be made read-only while a file is open for writing.
	diskReadOnly = syscallFault("the disk becomes read-only", "pwrite64,ftruncate,fsync,fdatasync,mkdirat,renameat,unlinkat", "error=EROFS")
	diskSlow     = syscallFault("each fsync takes 500 ms", "fsync,fdatasync", "delay_enter=500ms")
)

// syscallFault is a fault of orchd's system calls. It has struck when the first of them has met it.
// strace is killed: asked to end while it delays a call, it may hang, and orchd with it.
func syscallFault(name, calls, what string) Fault {
	return shellFault(name, "rm -f /run/injected; "+backgroundCommand("inject")+"-p KillSignal=KILL strace -qq -f -o /run/injected -e signal=none -e trace="+calls+" -e inject="+calls+":"+what+
		" -p $(systemctl show -P MainPID orchd); "+retryCommand("grep -Eqs 'INJECTED|DELAYED' /run/injected"), "systemctl stop inject")
}

// Disks that do not give back what was written.
var (
	// Every command that names the image is changed, the newest among them.
	logDamaged = corruptionFault("a byte of the log changes on the disk", "the log in /var/lib/orchd",
		"for at in $(grep -abo acts:latest raft.db | cut -d: -f1); do printf X | dd of=raft.db bs=1 seek=$at conv=notrunc status=none; done")
	// bbolt begins with two pages that have a transaction's number at byte 64, and its root at 32.
	logTorn = corruptionFault("half of the page of raft.db that was written last is lost", "raft.db", `page=$(getconf PAGESIZE)
at() { od -An -tu8 -N8 -j$1 raft.db; }
root=$(at $(( ($(at 64) > $(at $((page + 64))) ? 0 : page) + 32 )))
dd if=/dev/zero of=raft.db bs=$((page / 2)) seek=$((root * 2)) count=1 conv=notrunc status=none`)
	snapshotTruncated = corruptionFault("a snapshot is cut short", "state.bin", "truncate -s -100 "+newestSnapshot).withFixture(testBuild)
	snapshotDamaged   = corruptionFault("a byte of a snapshot changes", "state.bin", `printf '\1' | dd bs=1 seek=200 conv=notrunc status=none of=`+newestSnapshot).withFixture(testBuild)

	diskWiped = losesMachine(Fault{Name: "the disk is wiped", inject: shellAction(wipeCommand),
		revert: onOtherMachine(retryCommand("orchctl remove $NODE")).then(shellAction("systemctl start orchd"))})
	diskCopied     = losesMachine(shellFault("the data folder is copied", "systemctl stop orchd; tar -C /var/lib/orchd -cf /var/tmp/old.tar raft.db snapshots view.snap", "systemctl start orchd"))
	diskRolledBack = losesMachine(shellFault("the copy is put back", "systemctl stop orchd; cd /var/lib/orchd; rm -r snapshots; tar -xf /var/tmp/old.tar; rm /var/tmp/old.tar", "systemctl start orchd"))
)

const (
	newestSnapshot = "$(ls -t snapshots/*[0-9]/state.bin | head -n 1)"
	wipeCommand    = "systemctl stop orchd; docker ps -aq | xargs -r docker rm -f; find /var/lib/orchd -mindepth 1 -delete"
)

// corruptionFault is a fault of a line in the data folder. orchd must refuse to start, name what is
// damaged, and name the one command that mends it.
func corruptionFault(name, what, command string) Fault {
	return losesMachine(shellFault(name, "systemctl stop orchd; cd /var/lib/orchd\n"+command+"\nsystemctl start orchd && exit 1; "+retryCommand(logContains(what+".*orchd anew")), "orchd anew"))
}
