package specfile

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/lib/textfile"
	"orch/fsm/appspec"
)

// includeKeys are the keys that exist only in spec files. Each names another file, whose content
// replaces the key while the spec is read.
var includeKeys = map[reflect.Type]string{reflect.TypeFor[appspec.Spec](): "env_file", reflect.TypeFor[appspec.File](): "source"}

// resolveIncludes reads the files that a document refers to with files[].source, page and env_file.
func (c *documentChecker) resolveIncludes(root *yaml.Node) {
	if list := MappingValue(root, "files"); list != nil && list.Kind == yaml.SequenceNode {
		for i, item := range list.Content {
			c.readSource(item, "files["+strconv.Itoa(i)+"]")
		}
	}
	page := MappingValue(root, "page")
	if page != nil && page.Kind == yaml.ScalarNode && page.ShortTag() == "!!str" && !strings.Contains(page.Value, "<") {
		b, _, fault := c.readInclude(page.Value)
		b = textfile.Decode(b)
		if fault == "" {
			fault = findEncodingFault(b)
		}
		if fault != "" {
			c.rejectValue(page, "page", displayValue(page), "HTML or the path of a file relative to this one; "+fault)
		} else {
			page.Value = string(b)
		}
	}
	c.readEnvFiles(root)
}

func (c *documentChecker) readSource(item *yaml.Node, path string) {
	source, content := MappingValue(item, "source"), MappingValue(item, "content")
	switch {
	case item.Kind != yaml.MappingNode:
		return
	case source == nil && content == nil:
		c.rejectValue(item, path, "", "set either source (a path relative to this file) or content")
		return
	case source == nil:
		return
	case content != nil:
		c.rejectValue(source, path+".source", "", "cannot be combined with content: remove one of them")
	default:
		b, executable, fault := c.readInclude(source.Value)
		if source.Kind != yaml.ScalarNode {
			c.rejectValue(source, path+".source", displayValue(source), "a file name")
			break
		}
		if fault != "" {
			c.rejectValue(source, path+".source", "", fault)
			break
		}

		f := appspec.FileOf("", b)
		addString(item, "content", f.Content, source.Line)
		if f.Encoding != "" {
			RemoveKey(item, "encoding")
			addString(item, "encoding", f.Encoding, source.Line)
		}
		if executable && MappingValue(item, "executable") == nil {
			addString(item, "executable", "true", source.Line)
		}
	}

	RemoveKey(item, "source")
}

// readInclude is ReadInclude within the limit of all included files.
func (c *documentChecker) readInclude(name string) (content []byte, executable bool, fault string) {
	if fault := c.total.Fault(); fault != "" {
		return nil, false, fault
	}

	content, executable, fault = ReadInclude(c.file, name)
	c.total.Bytes += len(content)
	return content, executable, fault
}

// ReadInclude reads a small file whose path is relative to another file. If it cannot, fault says
// why.
func ReadInclude(file, name string) (content []byte, executable bool, fault string) {
	path := name
	if !filepath.IsAbs(name) {
		path = filepath.Join(filepath.Dir(file), name)
	}

	info, err := os.Stat(path) // stat first, because opening a pipe would block
	switch {
	case name == "":
		return nil, false, "the file name is empty"
	case os.IsNotExist(err):
		return nil, false, fmt.Sprintf("file %s does not exist", path)
	case err != nil:
		return nil, false, err.Error()
	case info.IsDir():
		return nil, false, fmt.Sprintf("%s is a directory: list its files individually", path)
	case !info.Mode().IsRegular():
		return nil, false, fmt.Sprintf("%s is not a regular file", path)
	case info.Size() > appspec.MaxFiles:
		return nil, false, fmt.Sprintf("%s is %d KiB, and the files of a service are limited to %d KiB in total: put it into the image or a volume",
			path, (info.Size()+1023)>>10, appspec.MaxFiles>>10)
	}

	f, err := os.Open(path)
	if err != nil {
		return nil, false, err.Error()
	}
	defer f.Close()

	if content, err = io.ReadAll(io.LimitReader(f, appspec.MaxFiles+1)); err != nil {
		return nil, false, err.Error()
	}

	return content, info.Mode().Perm()&0o111 != 0, ""
}
