# shellcheck shell=bash disable=SC2154
# Follows package_manager.sh, and installs the distribution's packages that the arguments name. If
# $1 is "orch", it installs the package on standard input, whose SHA-256 is $2.
set -e
dir=/var/cache/orch-setup
mkdir -p $dir
if [ "$1" = orch ]; then
	find $dir -name "*.$format" -mmin +60 -delete
	package=$(mktemp "$dir/XXXXXX.$format")
	trap 'rm -f "$package"' EXIT
	cat >"$package"
	chmod 644 "$package"
	echo "$2  $package" | sha256sum --check --status || { echo 'the upload is incomplete' >&2; exit 1; }
	# The package recommends Docker, which would replace one that is a snap or a static binary.
	case $format in
	deb) set -- --no-install-recommends "$package" ;;
	rpm) set -- --setopt=install_weak_deps=False "$package" ;;
	esac
fi

# The package manager writes to a file, so it finishes even if the connection is lost. A repeated
# setup waits for it here.
trap '' HUP
exec 9>$dir/lock
flock 9
if ! (
	[ "$format" = rpm ] || dpkg --configure -a # if this matters and fails, the installation reports it
	refresh_lists
	install_packages "$@"
) </dev/null >$dir/log 2>&1 9>&-; then
	tail -n 10 $dir/log >&2
	exit 1
fi
