#!/bin/bash
# What each machine does at its first boot, the same on all of them. Whoever is on the machine
# can read it, so it has no secret but the signature of a presigned package URL.
cd "$ROOT/" # the tests have one of their own
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive

# A replaced machine is another node: its name is that of the instance.
instance=$(cat var/lib/cloud/data/instance-id)
install -d etc/default etc/orch
cat >etc/default/orchd <<END
ORCHD_OPTS="--node-id $instance --profile cloud --snapshot-to ${snapshots}"
END
cat >etc/orch/aws.yaml <<END
notices: ${notices}
snapshots: ${snapshots}
END

apt="apt-get -qq -o Acquire::Retries=10 -o DPkg::Lock::Timeout=600"
for try in $(seq 30); do # Debian's own timers may hold the lists
  $apt update && break || sleep 5
done
$apt install -y ca-certificates curl docker-cli docker.io restic
package=$(mktemp -d)/orch.deb
url='${package_url}'
case $url in
s3://*)
  $apt install -y awscli
  for try in $(seq 60); do # a new role takes some time to work
    aws s3 --region ${region} cp --only-show-errors "$url" "$package" && break || sleep 5
  done
  ;;
*)
  curl -fsSL --retry 20 --retry-all-errors --retry-max-time 600 -o "$package" "$url"
  ;;
esac
echo "${package_sha256}  $package" | sha256sum -c --quiet
chmod 755 "$(dirname "$package")" # apt reads it as another user
$apt install -y "$package"
rm "$package" # /tmp is in memory
systemctl enable --now orchaws.service
sync -f etc # cloud-init does not run this again after a power cut
