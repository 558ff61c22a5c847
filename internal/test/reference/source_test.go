package reference_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/repo"
)

// sources returns the Go files of the product, by their path from the root.
func sources(t *testing.T) map[string]*ast.File {
	t.Helper()
	files, err := parseSources()
	must(t, err)
	return files
}

var parseSources = sync.OnceValues(func() (map[string]*ast.File, error) {
	files, err := repo.Files(root)
	if err != nil {
		return nil, err
	}
	parsed := map[string]*ast.File{}
	for _, f := range files {
		isTest := strings.HasSuffix(f.Path, "_test.go") || strings.HasPrefix(f.Path, "internal/test/")
		if !strings.HasSuffix(f.Path, ".go") || isTest || strings.HasPrefix(f.Path, "tools/") {
			continue
		}
		if parsed[f.Path], err = parser.ParseFile(token.NewFileSet(), f.Path, f.Source, parser.SkipObjectResolution); err != nil {
			return nil, err
		}
	}
	return parsed, nil
})

// unknown stands for a part of a string that is not constant.
const unknown = "%v"

// text returns the value of an expression that joins strings. variables has the values of names.
func text(e ast.Expr, variables map[string][]ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, err := strconv.Unquote(e.Value); err == nil {
			return s
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return text(e.X, variables) + text(e.Y, variables)
		}
	case *ast.Ident:
		if values := variables[e.Name]; len(values) == 1 {
			return text(values[0], nil)
		}
	}
	return unknown
}
