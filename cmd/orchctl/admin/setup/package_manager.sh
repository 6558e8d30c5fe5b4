# shellcheck shell=bash
# Functions for apt and dnf, which another script follows. $1 is deb or rpm.
format=$1
shift
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

# Repeats a command for ten minutes while it finds a lock, which a new machine often holds for its
# own updates. apt's DPkg::Lock::Timeout covers neither the lists nor the downloads.
retry_locked() {
	local text attempt
	for ((attempt = 0; attempt < 120; attempt++)); do
		{ text=$("$@" 2>&1 >&3 3>&-); } 3>&1 && return
		[[ $text =~ 'Could not get lock'|'transaction lock' ]] || break
		sleep 5
	done
	echo "$text" >&2
	((attempt < 120)) || exit 75 # exitLocked
	return 1
}

# A repository that fails matters only if a package is missing afterwards.
refresh_lists() {
	[ "$format" = rpm ] && return
	for _ in 1 2 3; do
		retry_locked apt-get -q update && break
		sleep 5
	done
}

# Prints NAME=VERSION for the packages with exactly these names. dnf install would also accept
# podman-docker for "docker".
list_available() {
	refresh_lists >/dev/null
	case $format in
	deb) apt-cache policy "$@" | awk '/^[^ ]/ {sub(/:$/, ""); name = $0} /Candidate: [0-9]/ {print name "=" $2}' ;;
	rpm) dnf -qy repoquery --latest-limit 1 --qf '%{name}=%{version}\n' "$@" ;;
	esac
}

install_packages() {
	case $format in
	deb) retry_locked apt-get -qy --no-remove -o Dpkg::Use-Pty=0 install "$@" ;;
	rpm) retry_locked dnf -y install "$@" ;;
	esac
}

# Fills the package cache, which shows that the packages can be fetched and conflict with nothing.
download_packages() {
	case $format in
	deb) install_packages --download-only "$@" ;;
	rpm) install_packages --downloadonly "$@" ;;
	esac
}
