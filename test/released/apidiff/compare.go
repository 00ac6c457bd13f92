package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

// api is the content of a file that export wrote.
type api struct {
	module   string
	packages map[string]*types.Package // of the module, by their path in it
}

func read(file string) (api, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return api{}, err
	}
	var f apiFile
	if err := json.Unmarshal(data, &f); err != nil {
		return api{}, fmt.Errorf("reading %s: %w", file, err)
	}
	fset, all := token.NewFileSet(), map[string]*types.Package{}
	for _, p := range f.Packages {
		if _, err := gcexportdata.Read(bytes.NewReader(p.Data), fset, all, p.Path); err != nil {
			return api{}, fmt.Errorf("reading %s in %s: %w", p.Path, file, err)
		}
	}
	a := api{f.Module, map[string]*types.Package{}}
	for path, pkg := range all {
		if path, own := strings.CutPrefix(path, a.module+"/"); own {
			a.packages[path] = pkg
		}
	}
	return a, nil
}

func compare(w io.Writer, oldFile, newFile string, patterns []string) error {
	before, err := read(oldFile)
	if err != nil {
		return err
	}
	now, err := read(newFile)
	if err != nil {
		return err
	}
	used := map[string]bool{}
	covered := func(path, name string) (found bool) {
		for _, p := range patterns {
			tree, isTree := strings.CutSuffix(p, "...")
			if !internal(path) && (p == path || p == path+"."+name || isTree && strings.HasPrefix(path+"/", tree)) {
				used[p], found = true, true
			}
		}
		return found
	}
	for _, path := range slices.Sorted(maps.Keys(before.packages)) {
		if covered(path, "") && now.packages[path] == nil {
			fmt.Fprintf(w, "package %s: removed\n", path)
		}
	}
	report := apidiff.Changes(before.merge(covered), now.merge(func(string, string) bool { return true }))
	// A mistyped pattern would otherwise check nothing, and pass.
	if i := slices.IndexFunc(patterns, func(p string) bool { return !used[p] }); i >= 0 {
		return fmt.Errorf("%s matches nothing in %s", patterns[i], oldFile)
	}
	// apidiff puts a method's package before its receiver, whose name has the package already.
	noise := regexp.MustCompile(`^` + regexp.QuoteMeta(before.module) + `/[^.]+\.|` + exported)
	for _, c := range report.Changes {
		if !c.Compatible {
			fmt.Fprintln(w, noise.ReplaceAllString(c.Message, ""))
		}
	}
	return nil
}

func internal(path string) bool { return strings.Contains("/"+path+"/", "/internal/") }

// exported begins the merged name of an object that other modules can refer to: apidiff
// recognises those by their capital letter.
const exported = "API:"

// merge moves the declarations of all packages into one, under names such as
// API:pkg/cluster.Spec. Within one package apidiff follows aliases, and compares every type
// that can be reached from an exported name, wherever it was declared.
func (a api) merge(include func(path, name string) bool) *types.Package {
	merged := types.NewPackage("", "merged")
	for path, pkg := range a.packages {
		for _, name := range pkg.Scope().Names() {
			obj, full := pkg.Scope().Lookup(name), path+"."+name
			public := obj.Exported() && !internal(path)
			if public {
				full = exported + full
			}
			switch o := obj.(type) {
			case *types.TypeName:
				*o = *types.NewTypeName(o.Pos(), merged, full, o.Type()) // in place, because its type points to it
			case *types.Func:
				obj = types.NewFunc(o.Pos(), merged, full, o.Signature())
			case *types.Var:
				obj = types.NewVar(o.Pos(), merged, full, o.Type())
			case *types.Const:
				obj = types.NewConst(o.Pos(), merged, full, o.Type(), o.Val())
			}
			if public && include(path, name) {
				merged.Scope().Insert(obj)
			}
		}
	}
	return merged
}
