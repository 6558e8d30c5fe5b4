package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"orch/scripts/testkit/testcluster"
)

// UpBare creates a lab for `orchctl setup`, and waits until it has booted. Its n machines have sshd
// and no orch, and the second has no Docker. Their users are root, admin (with sudo) and guest.
//
// The client has Docker, orchctl, an ssh key, and the package deb in /dist. It knows the machines
// as n1, n2, …, and can reach only their ports 22, 80 and 443.
func UpBare(ctx context.Context, name, root, deb string, n int) (_ *Lab, err error) {
	l := &Lab{Name: name, Client: name + "-client"}
	if existing, err := testcluster.Docker(ctx, "ps", "-aq", "--filter", "label="+labLabel+"="+name); err != nil || existing != "" {
		return nil, errors.Join(err, ErrExists)
	}
	content, err := os.ReadFile(deb)
	if err != nil {
		return nil, err
	}
	if l.image, err = runImageScript(ctx, filepath.Join(root, "scripts/test/machines/ssh-image")); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, Down(context.WithoutCancel(ctx), name))
		}
	}()
	if err := l.createNetwork(ctx); err != nil {
		return nil, err
	}
	files := []containerFile{{"dist/" + filepath.Base(deb), content}}
	options := append(l.bareOptions("client"), "--volume", "/var/lib/docker") // it has no disks
	if err := l.startContainer(ctx, l.Client, clientHost, files, options); err != nil {
		return nil, err
	}
	client := &Machine{Name: l.Client}
	key, err := client.Exec(ctx, `dpkg-deb --fsys-tarfile /dist/*.deb | tar -xC / ./usr/bin/orchctl &&
		ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub &&
		echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >~/.ssh/known_hosts`) // the host key is in the image
	if err != nil {
		return nil, err
	}
	for i := range n {
		m := l.newMachine(i+1, firstNodeHost+i, l.addr(firstNodeHost+i))
		m.Instance = fmt.Sprint("n", i+1)
		l.Machines = append(l.Machines, m)
		files := []containerFile{{"etc/ssh/authorized_keys", []byte(key + "\n")}}
		if err := m.create(ctx, files, l.bareOptions(m.Instance)); err != nil {
			return nil, err
		}
	}
	for i, m := range l.Machines {
		if err := l.prepareBare(ctx, client, m, i != 1); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// HostIP returns the address of the Docker host in the lab's network.
func (l *Lab) HostIP() string { return l.addr(1) }

func (l *Lab) bareOptions(host string) []string {
	return slices.Concat(dockerOptions,
		[]string{"--hostname", host, "--env", "GATEWAY=" + l.addr(clientHost)})
}

func (l *Lab) prepareBare(ctx context.Context, client, m *Machine, keepDocker bool) error {
	if err := testcluster.Poll(ctx, time.Second, func() error {
		_, err := m.Exec(ctx, "systemctl is-active multi-user.target")
		return err
	}); err != nil {
		return err
	}
	script := "iptables -A INPUT -s " + l.addr(clientHost) + " -p tcp -m multiport ! --dports 22,80,443 -j DROP"
	if !keepDocker {
		script += " && systemctl stop docker.socket docker && rm -f /run/docker.sock" +
			" && dpkg --remove docker.io docker-cli"
	}
	if _, err := m.Exec(ctx, script); err != nil {
		return err
	}
	_, err := client.Exec(ctx, "echo "+m.IP+" "+m.Instance+" >>/etc/hosts")
	return errors.Join(err, m.Sync(ctx))
}
