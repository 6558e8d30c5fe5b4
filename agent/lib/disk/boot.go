package disk

import (
	"os"
	"path/filepath"
	"strings"
)

// BootID identifies this boot of the machine whose file system starts at root, or is empty. It includes the
// start time of process 1, because a machine that is a container keeps the kernel's ID.
func BootID(root string) string {
	const startTimeField = 19 // counted from the end of the process name; see proc_pid_stat(5)
	kernel := readText(root, "proc/sys/kernel/random/boot_id")
	stat := readText(root, "proc/1/stat")
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if kernel == "" || len(fields) <= startTimeField {
		return ""
	}
	return kernel + "+" + fields[startTimeField]
}

func readText(root, name string) string {
	content, _ := os.ReadFile(filepath.Join(root, name))
	return strings.TrimSpace(string(content))
}
