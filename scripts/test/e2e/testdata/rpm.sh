# TestInstalledByRPM runs this in separate namespaces. It installs the package $2 on an overlay of
# this machine, reinstalls it to simulate an upgrade, and removes it. $1 is an empty directory.
set -eu
top=$1
fail() { echo "FAIL: $*" >&2; exit 1; }

mount --make-rprivate /
mount -t tmpfs tmpfs "$top"
mkdir "$top/changed" "$top/work" "$top/root"
mount -t overlay -o "lowerdir=/,upperdir=$top/changed,workdir=$top/work" machine "$top/root"
cd "$top/root"
for dir in run tmp; do mount -t tmpfs tmpfs $dir; done # hides the host's systemd and Docker
mount -t proc proc proc
mount --bind /dev dev
cp "$2" tmp/orch.rpm
in_root() { chroot . "$@"; }
rpm() { in_root rpm --dbpath /run/rpm "$@"; }
check_install() {
	[ "$(in_root systemctl is-enabled orchd)" = enabled ] || fail "$1: orchd is not enabled at boot"
	in_root orchctl version && in_root orchd version || fail "$1: a binary does not run"
}

[ "$(rpm -qp --recommends /tmp/orch.rpm)" = "$(printf '%s\n' '(moby-engine or docker-ce or docker)' restic)" ] ||
	fail "the package recommends $(rpm -qp --recommends /tmp/orch.rpm), want one of the Docker Engines and restic"
rpm -i --nodeps /tmp/orch.rpm
check_install installed
in_root getent group orch || fail "the group orch is missing"
install -d -m 700 var/lib/orchd var/lib/orchd/volumes
rpm -U --replacepkgs --nodeps /tmp/orch.rpm
check_install upgraded
in_root systemctl disable orchd
rpm -U --replacepkgs --nodeps /tmp/orch.rpm
[ "$(in_root systemctl is-enabled orchd)" = disabled ] || fail "an upgrade has enabled orchd"

in_root systemctl enable acts-save.timer
rpm -e orch
rpm -i --nodeps /tmp/orch.rpm
check_install "installed again"
[ "$(in_root systemctl is-enabled acts-save.timer)" = enabled ] || fail "installed again: the nightly backup is off"
rpm -e orch
left=$(cd "$top/changed" && find . \( -name '*orch*' -o -lname '*orch*' \) -prune)
[ "$left" = ./var/lib/orchd ] && [ -d var/lib/orchd/volumes ] || fail "files left after removal: $left"
