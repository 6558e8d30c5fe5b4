package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/cmd/orchctl/root/clitest"
)

// TestQuotedCommandsExist checks the subcommands, the flags and the number of arguments of every orchctl
// command in the repository's messages, help, dashboard, scripts and manual.
func TestQuotedCommandsExist(t *testing.T) {
	root := clitest.CompleteCommandTree()
	checked, reported := map[string]int{}, map[string]bool{} // a string is also part of its concatenation
	for _, p := range repositoryPassages(t) {
		for _, c := range findCommands(p.text) {
			checked[filepath.Ext(p.file)]++
			if err := c.check(root); err != nil && !reported[p.file+err.Error()] {
				reported[p.file+err.Error()] = true
				line := p.line + strings.Count(p.text[:c.offset], "\n")
				t.Errorf("%s:%d: orchctl %s: %v", p.file, line, strings.Join(c.words, " "), err)
			}
		}
	}
	t.Logf("commands by extension: %v", checked)
	for _, extension := range []string{".go", ".js", ".md", ".yml", ""} {
		if checked[extension] == 0 {
			t.Errorf("found no commands in the files with the extension %q", extension)
		}
	}
}

func TestQuotedCommandCheckFindsMistakes(t *testing.T) {
	root := clitest.CompleteCommandTree()
	for source, want := range map[string]string{
		`"orchctl node paint NODE " + labels`:                       `no subcommand "paint"`,
		`"run 'orchctl services'"`:                                  `no subcommand "services"`,
		`"see orchctl volume show data"`:                            `no subcommand "show"`,
		`"see 'orchctl help volume show'"`:                          `no subcommand "show"`,
		`"see 'orchctl volume ls|show'"`:                            `no subcommand "show"`,
		`"run 'orchctl " + "logs " + name + " --last'"`:             "no flag --last",
		`"run 'orchctl logs\nweb --last=3'"`:                        "no flag --last",
		`"  orchctl logs web \\\n  [--last N]"`:                     "no flag --last",
		`"orchctl get web | sudo bin/orchctl apply -f - -Z"`:        "no flag -Z",
		`prefix + " begin " + name`:                                 `no subcommand "begin"`,
		`fmt.Sprintf("%d: %s begin %s", n, prefix, name)`:           `no subcommand "begin"`,
		`d.ctl + " dashboard"`:                                      `no subcommand "dashboard"`,
		`"run 'orchctl status web'"`:                                "wrong arguments",
		`"run 'orchctl -p shop exec -it web -- ls --color', or -Z"`: "",
		`"orchctl logs web --grep 'a -Z' | tail -Z # or --last"`:    "",
		`"orchctl is not responding, and orchctl needs a node"`:     "",
		`fmt.Sprintf("run 'orchctl %s %s'", verb, name)`:            "",
		`"run 'orchctl scale', or 'orchctl COMMAND --help'"`:        "",
	} {
		var got string
		code := "package p\nconst prefix = \"orchctl -p ''\"\nvar _ = " + source
		for _, p := range goPassages(t, map[string][]byte{"p.go": []byte(code)}) {
			for _, c := range findCommands(p.text) {
				if err := c.check(root); err != nil {
					got += err.Error()
				}
			}
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: error = %q, want %q", source, got, want)
		}
	}
}

// passage is a text file, or a string in Go code.
type passage struct {
	file string
	line int
	text string
}

// sourceRoots leave out what an editor or a user has put beside the project's files.
var sourceRoots = []string{
	".", ".ci", ".github", "CHANGELOG.md", "Makefile", "README.md",
	"acts", "agent", "cmd", "deploy", "docs", "fsm", "proxy", "scripts",
}

// repositoryPassages leaves out tests and their data, which may quote wrong commands on purpose.
func repositoryPassages(t *testing.T) (passages []passage) {
	top := os.DirFS("../..")
	packages := map[string]map[string][]byte{}
	err := fs.WalkDir(top, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		first, _, _ := strings.Cut(file, "/")
		isSource := slices.Contains(sourceRoots, first) && !strings.Contains(file, "/.")
		if d.IsDir() && (!isSource || d.Name() == "testdata") {
			return fs.SkipDir
		}
		if !isSource || !d.Type().IsRegular() || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		data, err := fs.ReadFile(top, file)
		if dir := filepath.Dir(file); strings.HasSuffix(file, ".go") {
			if packages[dir] == nil {
				packages[dir] = map[string][]byte{}
			}
			packages[dir][file] = data
		} else if !bytes.Contains(data, []byte{0}) {
			passages = append(passages, passage{file, 1, string(data)})
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, files := range packages {
		passages = append(passages, goPassages(t, files)...)
	}
	return passages
}

// unknownText stands for what is known only when the program runs.
const unknownText = "$unknown"

// goPassages returns the strings of one package, with concatenations and formats put together.
func goPassages(t *testing.T, sources map[string][]byte) (passages []passage) {
	set, constants := token.NewFileSet(), stringConstants{}
	var files []*ast.File
	for name, source := range sources {
		file, err := parser.ParseFile(set, name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
		constants.add(file)
	}
	visit := func(n ast.Node) bool {
		add := func(text string) {
			at := set.Position(n.Pos())
			passages = append(passages, passage{at.Filename, at.Line, text})
		}
		switch n := n.(type) {
		case *ast.BasicLit:
			add(constants.text(n))
		case *ast.BinaryExpr:
			if n.Op == token.ADD {
				add(constants.text(n))
			}
		case *ast.CallExpr:
			if text, ok := constants.format(n); ok {
				add(text)
			}
		}
		return true
	}
	for _, file := range files {
		ast.Inspect(file, visit)
	}
	return passages
}

// stringConstants has the values of a package's constants, by name.
type stringConstants map[string]ast.Expr

func (c stringConstants) add(file *ast.File) {
	for _, decl := range file.Decls {
		if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == token.CONST {
			for _, spec := range decl.Specs {
				spec := spec.(*ast.ValueSpec)
				for i, value := range spec.Values {
					c[spec.Names[i].Name] = value
				}
			}
		}
	}
}

func (c stringConstants) text(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		return c.text(e.X) + c.text(e.Y)
	case *ast.Ident:
		if value, ok := c[e.Name]; ok {
			return c.text(value)
		}
	case *ast.SelectorExpr:
		if e.Sel.Name == "ctl" { // the path of orchctl, in the messages of `orchctl dev`
			return "orchctl"
		}
	}
	return unknownText
}

var formatVerb = regexp.MustCompile(`%(\[\d\])?[-+#.\d]*[a-zA-Z%]`)

// format returns the text that a call like Sprintf makes.
func (c stringConstants) format(call *ast.CallExpr) (string, bool) {
	i := slices.IndexFunc(call.Args, func(arg ast.Expr) bool { return formatVerb.MatchString(c.text(arg)) })
	if i < 0 {
		return "", false
	}
	next := i
	return formatVerb.ReplaceAllStringFunc(c.text(call.Args[i]), func(verb string) string {
		if verb == "%%" {
			return "%"
		}
		if next++; verb[1] == '[' {
			next = i + int(verb[2]-'0')
		}
		if next >= len(call.Args) || !strings.HasSuffix(verb, "s") {
			return unknownText
		}
		return c.text(call.Args[next])
	}), true
}

// quotedCommand is what follows the word orchctl.
type quotedCommand struct {
	offset int
	words  []string
	// delimited is true if it is in quotes. Otherwise a sentence may go on after it, or be about orchctl.
	delimited bool
}

var (
	commandStart = regexp.MustCompile("(?:(['\"`])(?:sudo )?(?:bin/)?|[^\\w-]|^)(orchctl)[ \n]")
	// commandWord matches a word of the shell. An apostrophe in a sentence opens no quotation.
	commandWord = regexp.MustCompile(`^(?:\$\([^)]*\)|\$\{[^}]*\}|<\w+>|(?:^|=)'[^'\n]*'|(?:^|=)"[^"\n]*"|\b\\?\|\b|` +
		"[^\\s|;&<>()`\"'])+")
	placeholder = regexp.MustCompile(`[$%{<…]|\.\.\.|^[A-Z_]+$`)
	// proseWord matches what follows orchctl in a sentence about it, such as a verb in the third person.
	proseWord = regexp.MustCompile(`^([a-z]+(s|ed)|against|and|as|at|by|can|cannot|command|could|did|for|from|have|if|in|` +
		`instead|itself|may|must|never|no|now|of|on|only|or|output|that|then|to|until|which|will|with|without|would)[.,:]?$`)
)

func findCommands(text string) (commands []quotedCommand) {
	if !strings.Contains(text, "orchctl") {
		return nil
	}
	for _, m := range commandStart.FindAllStringSubmatchIndex(text, -1) {
		c, rest := quotedCommand{offset: m[4]}, strings.ReplaceAll(text[m[5]:min(len(text), m[5]+1000)], "\\\n", " ")
		if m[2] >= 0 { // the quotation may be wrapped, and may hold the empty argument ''
			quote := text[m[2]:m[3]]
			if inner, _, closed := strings.Cut(strings.ReplaceAll(rest, " ''", " $empty"), quote); closed {
				rest, c.delimited = strings.ReplaceAll(inner, "\n", " "), quote != `"`
			}
		}
		for {
			rest = strings.TrimLeft(rest, " \t")
			word := commandWord.FindString(rest)
			if word == "" || word[0] == '#' || word == "--" {
				break
			}
			rest = rest[len(word):]
			c.words = append(c.words, strings.Trim(word, "[]"))
			if !c.delimited && strings.ContainsAny(word[len(word)-1:], ".,:") && !placeholder.MatchString(word) {
				c.words[len(c.words)-1] = strings.TrimRight(word, ".,:")
				break
			}
		}
		commands = append(commands, c)
	}
	return commands
}

func (c quotedCommand) check(root *cobra.Command) error {
	if len(c.words) > 0 && !c.delimited && subcommand(root, c.words[0]) == nil {
		if isPath := strings.Contains(c.words[0], "/"); isPath || proseWord.MatchString(c.words[0]) {
			return nil // orchctl is a file, or the subject of a sentence
		}
	}
	cmd, countArgs := root, c.delimited
	var args []string
	for i := 0; i < len(c.words); i++ {
		word := c.words[i]
		switch {
		case len(word) > 1 && word[0] == '-':
			takesValue, err := checkFlag(cmd, word)
			if err != nil && cmd.DisableFlagParsing {
				return nil // the rest is for another program
			} else if err != nil {
				return err
			}
			if takesValue {
				i++
			}
		case cmd == root && word == "help":
			countArgs = false
		case !cmd.HasSubCommands():
			if !placeholder.MatchString(word) || word == strings.ToUpper(word) && !strings.ContainsAny(word, "$….") {
				args = append(args, word)
			}
		case placeholder.MatchString(word):
			return nil
		default:
			parent := cmd
			for name := range strings.SplitSeq(strings.ReplaceAll(word, `\`, ""), "|") {
				if cmd = subcommand(parent, name); cmd == nil {
					return fmt.Errorf("%s has no subcommand %q", parent.CommandPath(), name)
				}
			}
		}
	}
	if !countArgs || len(args) == 0 {
		return nil
	}
	for missing := range 3 { // a text may leave out the last arguments
		if cmd.ValidateArgs(append(args, slices.Repeat([]string{"x"}, missing)...)) == nil {
			return nil
		}
	}
	return fmt.Errorf("wrong arguments for %s", cmd.UseLine())
}

func subcommand(parent *cobra.Command, name string) *cobra.Command {
	for _, cmd := range parent.Commands() {
		if cmd.Name() == name || cmd.HasAlias(name) {
			return cmd
		}
	}
	return nil
}

// checkFlag checks a word such as --name, --name=value or -it, and reports whether the next word is its value.
func checkFlag(cmd *cobra.Command, word string) (takesValue bool, err error) {
	cmd.InitDefaultHelpFlag() // this also merges the flags of its parents
	name, _, hasValue := strings.Cut(word, "=")
	if placeholder.MatchString(name) {
		return false, nil
	}
	var flag *pflag.Flag
	if long, ok := strings.CutPrefix(name, "--"); ok {
		flag = cmd.Flags().Lookup(long)
	} else {
		for i := 1; i < len(name); i++ {
			if flag = cmd.Flags().ShorthandLookup(name[i : i+1]); flag == nil || flag.NoOptDefVal == "" {
				hasValue = hasValue || i < len(name)-1
				break
			}
		}
	}
	if flag == nil {
		return false, fmt.Errorf("%s has no flag %s", cmd.CommandPath(), name)
	}
	return flag.NoOptDefVal == "" && !hasValue, nil
}
