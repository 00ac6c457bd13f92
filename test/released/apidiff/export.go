package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"golang.org/x/tools/go/gcexportdata"
)

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir   string
	GoFiles, CgoFiles []string
	ImportMap         map[string]string
	DepOnly           bool
	Module            struct {
		Path string
		Main bool
	}
}

// apiFile is what export writes, as JSON.
type apiFile struct {
	Module   string
	Packages []exportData // dependencies first
}

type exportData struct {
	Path string
	Data []byte
}

// export writes the API of the packages under pkg/ of the module in dir.
//
// It type-checks declarations only and compiles nothing. That takes seconds for any release,
// and covers the packages that use dqlite without a C compiler or a sysroot.
func export(dir, file string) error {
	list := exec.Command("go", "list", "-deps", "-tags=libsqlite3", "-json=ImportPath,Dir,GoFiles,CgoFiles,ImportMap,DepOnly,Module", "./pkg/...")
	// One platform, so that constants have the same values on every machine.
	list.Dir, list.Stderr, list.Env = dir, os.Stderr, append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=1", "GOFLAGS=")
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("listing the packages in %s: %w", dir, err)
	}
	var result apiFile
	fset, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); { // dependencies come first
		var p listed
		if err := d.Decode(&p); err != nil {
			return err
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		if checked[p.ImportPath], err = check(fset, p, checked); err != nil {
			return err
		}
		if !p.DepOnly {
			var data bytes.Buffer
			if err := gcexportdata.Write(&data, fset, checked[p.ImportPath]); err != nil {
				return fmt.Errorf("exporting %s: %w", p.ImportPath, err)
			}
			result.Module, result.Packages = p.Module.Path, append(result.Packages, exportData{p.ImportPath, data.Bytes()})
		}
	}
	data, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o644)
}

func check(fset *token.FileSet, p listed, checked map[string]*types.Package) (*types.Package, error) {
	var files []*ast.File
	for _, name := range slices.Concat(p.GoFiles, p.CgoFiles) {
		f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	var problems []error
	config := types.Config{
		IgnoreFuncBodies: true,
		FakeImportC:      true,
		Sizes:            types.SizesFor("gc", "amd64"),
		Importer:         importer{p.ImportMap, checked},
		Error:            func(err error) { problems = append(problems, err) },
	}
	pkg, _ := config.Check(p.ImportPath, fset, files, nil) // its error is the first of the problems
	if !p.Module.Main {
		return pkg, nil // dependencies may declare things in terms of C's types, which are unknown here
	}
	return pkg, errors.Join(problems...)
}

type importer struct {
	vendored map[string]string
	checked  map[string]*types.Package
}

func (i importer) Import(path string) (*types.Package, error) {
	if actual, ok := i.vendored[path]; ok {
		path = actual
	}
	if pkg := i.checked[path]; pkg != nil {
		return pkg, nil
	}
	return nil, fmt.Errorf("go list did not list %s", path)
}
