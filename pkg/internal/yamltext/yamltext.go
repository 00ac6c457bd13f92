// Package yamltext writes YAML in which every string, as a key or a value, is read back unchanged
// by YAML 1.1 readers (cloud-init, kubeadm, kubectl) and YAML 1.2 readers. All other output is
// what yaml.v3 writes, byte for byte, because a changed manifest restarts pods.
package yamltext

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"
)

// Marshal writes a stream of documents, indented by two spaces. A document is a *yaml.Node, or
// a value without nodes that yaml.v3 can encode. The documents are not modified.
func Marshal(documents ...any) ([]byte, error) {
	var out []byte
	for i, document := range documents {
		data, err := marshal(document)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			out = append(out, "---\n"...)
		}
		out = append(out, data...)
	}
	return out, nil
}

// Encode replaces n with the encoding of value, like n.Encode, which loses leading line breaks.
func Encode(n *yaml.Node, value any) error {
	data, err := marshal(value)
	if err != nil {
		return err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(data, &document); err != nil {
		return err
	}
	*n = *document.Content[0]
	return nil
}

// yaml.v3 cannot be told how to write a string in a Go value. A string that needs quotes is
// therefore encoded as a placeholder, which is replaced in the output.
const marker = "yamltext0quoted0"

var placeholder = regexp.MustCompile(marker + `[0-9a-f]+`)

func marshal(document any) ([]byte, error) {
	n, isNode := document.(*yaml.Node)
	if isNode {
		document = protectNode(n)
	} else {
		protect(reflect.ValueOf(&document).Elem())
	}
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(document); err != nil {
		return nil, err
	}
	if err := e.Close(); err != nil || isNode {
		return b.Bytes(), err
	}
	return placeholder.ReplaceAllFunc(b.Bytes(), func(found []byte) []byte {
		text, _ := hex.AppendDecode(nil, found[len(marker):]) // protect encoded it
		return strconv.AppendQuote(nil, string(text))         // Go's escapes are a subset of YAML's
	}), nil
}

func needsPlaceholder(text string) bool {
	if !utf8.ValidString(text) {
		return false
	}
	if ambiguous(text) { // a placeholder would move a key that yaml.v3 quotes by itself
		written, err := yaml.Marshal(text)
		return err != nil || written[0] != '"'
	}
	return fragile(text) || strings.Contains(text, marker)
}

// protect puts placeholders into the addressable value v. It copies whatever v refers to.
func protect(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		if text := v.String(); v.CanSet() && needsPlaceholder(text) {
			v.SetString(marker + hex.EncodeToString([]byte(text)))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				protect(v.Field(i))
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			protect(v.Index(i))
		}
	case reflect.Interface, reflect.Pointer, reflect.Slice, reflect.Map:
		if v.CanSet() && !v.IsNil() {
			v.Set(protectReferenced(v))
		}
	}
}

func protectReferenced(v reflect.Value) reflect.Value {
	switch v.Kind() {
	case reflect.Interface:
		return protected(v.Elem())
	case reflect.Pointer:
		return protected(v.Elem()).Addr()
	case reflect.Slice:
		list := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(list, v)
		for i := range list.Len() {
			protect(list.Index(i))
		}
		return list
	}
	m := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, value := range v.Seq2() {
		m.SetMapIndex(protected(key), protected(value))
	}
	return m
}

// protected returns a copy of v with placeholders.
func protected(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	protect(copied)
	return copied
}
