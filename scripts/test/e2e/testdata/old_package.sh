# shellcheck shell=sh
# TestInstalledRefusesRunningOldRelease runs this in separate namespaces, on an overlay of this machine. It installs a
# package of the orchd $3 and the scripts in $4, and then the package $2 over it. $1 is an empty directory.
set -eu
top=$1 format=${2##*.}
fail() { echo "FAIL: $*" >&2; exit 1; }

mount --make-rprivate /
mount -t tmpfs tmpfs "$top"
mkdir "$top/changed" "$top/work" "$top/root"
mount -t overlay -o "lowerdir=/,upperdir=$top/changed,workdir=$top/work" machine "$top/root"
cd "$top/root"
for dir in run tmp; do mount -t tmpfs tmpfs $dir; done # hides the host's systemd and Docker
mount -t proc proc proc
mount --bind /dev dev
ip link set lo up
in_root() { chroot . "$@"; }

# Stands in for systemd, and records what the scripts ask of it.
mkdir -p run/systemd/system
rm -f usr/bin/systemctl
cat >usr/bin/systemctl <<'END'
#!/bin/sh
echo "$*" >>/run/calls
case $* in
*MainPID*) cat /run/orchd.pid ;;
*is-active*) [ "$(cat /run/orchd.pid)" != 0 ] ;;
esac
END
chmod +x usr/bin/systemctl
echo 0 >run/orchd.pid

cp "$2" "tmp/new.$format"
install -D "$3" tmp/old/usr/bin/orchd
if [ "$format" = deb ]; then
	install -D "$4/postinstall.sh" tmp/old/DEBIAN/postinst
	install "$4/preremove.sh" tmp/old/DEBIAN/prerm
	install "$4/postremove.sh" tmp/old/DEBIAN/postrm
	printf '%s\n' 'Package: orch' 'Version: 0.1' "Architecture: $(dpkg --print-architecture)" 'Maintainer: test' \
		'Description: old' >tmp/old/DEBIAN/control
	dpkg-deb -Znone -b tmp/old tmp/old.deb
	install_package() { in_root dpkg --force-depends -i "$1"; }
	is_old_installed() { in_root dpkg -s orch | xargs | grep -q 'Status: install ok installed .* Version: 0\.1 '; }
else
	printf '%s\n' 'Name: orch' 'Version: 0.1' 'Release: 1' 'Summary: old' 'License: none' 'AutoReqProv: no' %description \
		%files /usr/bin/orchd %post "$(cat "$4/postinstall.sh")" %preun "$(cat "$4/preremove.sh")" \
		%postun "$(cat "$4/postremove.sh")" >tmp/old.spec
	in_root rpmbuild --quiet -bb --buildroot /tmp/old --define '_rpmdir /tmp' --define '_rpmfilename old.rpm' \
		--define '_binary_payload w0.gzdio' --define '_build_id_links none' /tmp/old.spec
	install_package() { in_root rpm --dbpath /run/rpm -U --nodeps "$1"; }
	is_old_installed() { [ "$(in_root rpm --dbpath /run/rpm -q --qf '%{VERSION}' orch)" = 0.1 ]; }
fi
install_package "/tmp/old.$format"

chroot . orchd --addr 127.0.0.1 --engine process --process-image unused=/bin/true --registries=off \
	2>tmp/orchd.log &
orchd=$!
echo $orchd >run/orchd.pid
until [ -S run/orchd/orchd.sock ]; do
	kill -0 $orchd || fail "orchd has exited: $(cat tmp/orchd.log)"
	sleep 0.1
done
version=$(in_root orchd version)

expect_refusal() {
	: >run/calls
	! install_package "/tmp/new.$format" >tmp/output 2>&1 || fail "$1: the package was installed"
	cat tmp/output
	grep -qF "orchd $version is running" tmp/output || fail "$1: the refusal does not name the version $version"
	is_old_installed || fail "$1: the old package is not installed as before"
	[ ! -e usr/bin/orchctl ] || fail "$1: the new files were unpacked"
	! grep -E '(^| )(stop|disable|kill|reload|restart|try-restart) ' run/calls || fail "$1: a script has touched a unit"
	kill -0 $orchd || fail "$1: orchd has exited"
}
expect_refusal "beside the old orchd"

rm usr/bin/orchd
printf '#!/bin/sh\necho 1.0.0\n' >usr/bin/orchd
chmod +x usr/bin/orchd
expect_refusal "after a failed upgrade to 1.0.0"

kill $orchd
wait $orchd
echo 0 >run/orchd.pid
: >run/calls
install_package "/tmp/new.$format"
[ -e usr/bin/orchctl ] || fail "the package was not installed over a stopped orchd"
! grep -E '^(start|restart) .*orchd\.(service|socket)' run/calls || fail "the package has started orchd"
