# Run by TestInstalledByRPM, in namespaces of its own: installs the package $2 on a copy of this
# machine, once more as for an upgrade, and removes it. $1 is an empty folder.
set -eu
top=$1
fail() { echo "FAIL: $*" >&2; exit 1; }

mount --make-rprivate /
mount -t tmpfs tmpfs "$top"
mkdir "$top/changed" "$top/work" "$top/root"
mount -t overlay -o "lowerdir=/,upperdir=$top/changed,workdir=$top/work" machine "$top/root"
cd "$top/root"
for dir in run tmp; do mount -t tmpfs tmpfs $dir; done # no systemd runs there, and no engine
mount -t proc proc proc
mount --bind /dev dev
cp "$2" tmp/orch.rpm
on() { chroot . "$@"; }
rpm() { on rpm --dbpath /run/rpm "$@"; }
works() {
	[ "$(on systemctl is-enabled orchd)" = enabled ] || fail "$1: orchd does not start with the machine"
	on orchctl version && on orchd version || fail "$1: a program does not run"
}

[ "$(rpm -qp --recommends /tmp/orch.rpm)" = '(moby-engine or docker-ce or docker)' ] ||
	fail "it recommends $(rpm -qp --recommends /tmp/orch.rpm), want one of the Docker Engines"
rpm -i --nodeps /tmp/orch.rpm
works installed
on getent group orch || fail "there is no group orch"
install -d -m 700 var/lib/orchd var/lib/orchd/volumes
rpm -U --replacepkgs --nodeps /tmp/orch.rpm
works upgraded
rpm -e orch
left=$(cd "$top/changed" && find . \( -name '*orch*' -o -lname '*orch*' \) -prune)
[ "$left" = ./var/lib/orchd ] && [ -d var/lib/orchd/volumes ] || fail "it leaves: $left"
