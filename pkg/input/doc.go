// Package input reads what people give to muster's commands: files and pipes up to a size limit, and
// values in every unambiguous spelling. Each type has one parser here, so that the cluster file,
// flags and lists accept the same spellings.
package input
