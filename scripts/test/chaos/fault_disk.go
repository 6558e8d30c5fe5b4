package chaos

// Faults that make writes fail or stall.
var (
	diskFull = shellFault("the disk is full",
		// Release the log's preallocated space first, or orchd would keep writing for minutes.
		"systemctl kill --signal=STOP --kill-whom=main orchd; fallocate --dig-holes /var/lib/orchd/raft.db || true; head -c 300M /dev/zero >/var/lib/orchd/filler || true; systemctl kill --signal=CONT --kill-whom=main orchd; "+
			retryCommand("orchctl status | grep -q 'fenced.*no space left'"),
		"rm /var/lib/orchd/filler").withFixture(smallDisk)
	// A file system cannot be remounted read-only while a file is open for writing.
	diskReadOnly = syscallFault("the disk becomes read-only", "pwrite64,ftruncate,fsync,fdatasync,mkdirat,renameat,unlinkat", "error=EROFS")
	diskSlow     = syscallFault("each fsync takes 500 ms", "fsync,fdatasync", "delay_enter=500ms")
)

// syscallFault injects errors or delays into orchd's system calls. The injection is complete when
// the first call has been affected. strace is stopped with SIGKILL, because if it is asked to exit
// while delaying a call it may hang, and orchd with it.
func syscallFault(name, calls, injection string) Fault {
	return shellFault(name, "rm -f /run/injected; "+backgroundCommand("inject")+"-p KillSignal=KILL strace -qq -f -o /run/injected -e signal=none -e trace="+calls+" -e inject="+calls+":"+injection+
		" -p $(systemctl show -P MainPID orchd); "+retryCommand("grep -Eqs 'INJECTED|DELAYED' /run/injected"), "systemctl stop inject")
}

// Faults that corrupt or lose stored data.
var (
	// This changes every command that names the image, including the newest.
	logDamaged = corruptionFault("a byte of the log is corrupted on disk", "raft.db",
		"for at in $(grep -abo acts:latest raft.db | cut -d: -f1); do printf X | dd of=raft.db bs=1 seek=$at conv=notrunc status=none; done")
	// A bbolt file starts with two meta pages, with the transaction ID at byte 64 and the root page
	// at byte 32.
	logTorn = corruptionFault("half of the most recently written page of raft.db is lost", "raft.db", `page=$(getconf PAGESIZE)
at() { od -An -tu8 -N8 -j$1 raft.db; }
root=$(at $(( ($(at 64) > $(at $((page + 64))) ? 0 : page) + 32 )))
dd if=/dev/zero of=raft.db bs=$((page / 2)) seek=$((root * 2)) count=1 conv=notrunc status=none`)
	snapshotTruncated = corruptionFault("a snapshot is truncated", "state.bin", "truncate -s -100 "+newestSnapshot).withFixture(testBuild)
	snapshotDamaged   = corruptionFault("a byte of a snapshot is corrupted", "state.bin",
		`printf '\1' | dd bs=1 seek=200 conv=notrunc status=none of=`+newestSnapshot).withFixture(testBuild)

	diskWiped = losesMachine(Fault{Name: "the disk is wiped", inject: shellAction(wipeCommand),
		revert: onOtherMachine(retryCommand("orchctl remove $NODE") + "; " + abandonActs).then(shellAction("systemctl start orchd"))})
	diskCopied     = losesMachine(shellFault("the data directory is copied", "systemctl stop orchd; tar -C /var/lib/orchd -cf /var/tmp/old.tar raft.db snapshots view.snap", "systemctl start orchd"))
	diskRolledBack = losesMachine(shellFault("the copy is restored", "systemctl stop orchd; cd /var/lib/orchd; rm -r snapshots; tar -xf /var/tmp/old.tar; rm /var/tmp/old.tar", "systemctl start orchd"))
)

const (
	newestSnapshot = "$(ls -t snapshots/*[0-9]/state.bin | head -n 1)"
	wipeCommand    = "systemctl stop orchd; docker ps -aq | xargs -r docker rm -f; " +
		"find /var/lib/orchd -mindepth 1 ! -path /var/lib/orchd/volumes -delete" // that may be a mount point

	// The lab's acts has no backup. If its volume was on the wiped disk, it waits until the operator gives that up.
	abandonActs = `if orchctl volume ls | grep -q "^acts .* $NODE "; then orchctl volume move acts $SELF --abandon-data --yes; fi`
	// After a recovery, only this machine's disk is left.
	abandonActsElsewhere = `orchctl volume ls | grep -q "^acts .* $SELF " || orchctl volume move acts $SELF --abandon-data --yes`
)

// corruptionFault runs a command in the data directory. orchd must then refuse to start, and name
// both the damaged file and the command that fixes it.
func corruptionFault(name, damaged, command string) Fault {
	return losesMachine(shellFault(name, "systemctl stop orchd; cd /var/lib/orchd\n"+command+"\nsystemctl start orchd && exit 1; "+retryCommand(logContains(damaged+".*orchd reset")), "orchd reset"))
}
