package input

// Size limits, in bytes. A test compares docs/limits.md with these.
const (
	MaxCommandLine = 64 << 10
	MaxKey         = 64 << 10
	MaxDocument    = 1 << 20
	// MaxIncluded leaves room for UTF-16, which shrinks when it is embedded in a cluster file.
	MaxIncluded  = 2 << 20
	MaxUserData  = 4 << 20
	maxState     = 4 << 20
	MaxManifests = 16 << 20
	MaxArchive   = 64 << 30
)

// Limits on the structure of a document. A parser needs hundreds of bytes for a value that takes two
// in the text, so a size limit alone does not bound time and memory.
const (
	MaxValues = 200_000
	maxDepth  = 100
	// MaxKeys is per mapping: yaml.v3 compares every key with every other when it decodes one.
	MaxKeys = 1000
)
