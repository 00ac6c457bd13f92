package cluster

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/mustermetal/muster/pkg/input"
)

// ifValid returns the rewritten text if that is valid, and otherwise the text as the user wrote it.
func ifValid(text, rewritten string, valid func(string) bool) string {
	if valid(rewritten) {
		return rewritten
	}
	return text
}

// synonyms are other tools' words for the values of enumerations, as folded writes them.
var synonyms = map[string][]string{
	"amd64": {"x8664", "linux/amd64"}, "arm64": {"aarch64", "linux/arm64"},
	"path": {"pathstyle"}, "virtual": {"virtualhosted", "virtualhostedstyle"},
	"on": {"yes", "true"}, "off": {"no", "false"},
	"worker": {"workers"}, "workers": {"worker"},
	"control-plane": {"controlplanes", "master"}, "control-planes": {"controlplane", "masters"},
}

var wordSeparators = strings.NewReplacer("-", "", "_", "", " ", "")

func folded(text string) string { return wordSeparators.Replace(strings.ToLower(text)) }

// oneOf spells the values of an enumeration, ignoring case, hyphens, underscores and spaces.
func oneOf(allowed []string) func(string) string {
	return func(text string) string {
		word := folded(text)
		for _, value := range allowed {
			if word == folded(value) || slices.Contains(synonyms[value], word) {
				return value
			}
		}
		return text
	}
}

func splitCommas(text string) []string {
	// In 10,0.0.1, the comma is a mistyped dot, which is reported with the whole address.
	address, length, _ := strings.Cut(text, "/")
	if !strings.Contains(text, ",") || strings.Contains(address, ".") && fourNumbers.MatchString(address) && !strings.Contains(length, ",") {
		return []string{text}
	}
	var parts []string
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}

// splitList splits text at commas, and at spaces and semicolons if all the words are elements.
func splitList(text string, isElement func(string) bool) []string {
	var parts []string
	for _, part := range splitCommas(text) {
		words := strings.Fields(strings.ReplaceAll(part, ";", " "))
		if len(words) == 0 || slices.ContainsFunc(words, func(word string) bool { return !isElement(word) }) {
			words = []string{part}
		}
		parts = append(parts, words...)
	}
	return parts
}

func splitSANs(text string) []string {
	return splitList(sanType.ReplaceAllString(text, "$1"), func(word string) bool { return strings.ContainsAny(strings.Trim(word, "."), ".:") })
}

// sanType matches what OpenSSL writes before a subject alternative name.
var sanType = regexp.MustCompile(`(?i)(^|[\s,;])(?:DNS|IP|IP Address): ?`)

func spellRegistry(text string) string {
	if text == "*" {
		return DefaultRegistry
	}
	host := strings.TrimSuffix(strings.TrimPrefix(strings.ToLower(text), "https://"), "/")
	if !strings.Contains(text, "/") || strings.Contains(host, "/") || host == "" {
		return text
	}
	return host
}

func spellBucket(text string) string {
	return ifValid(text, strings.TrimSuffix(strings.TrimPrefix(text, "s3://"), "/"), bucketName.MatchString)
}

func spellKeyPrefix(text string) string {
	if keyPrefix.MatchString(text) {
		return text
	}
	return ifValid(text, strings.Trim(text, "/"), keyPrefix.MatchString)
}

var awsStyleRegion = regexp.MustCompile(`^[a-z]{2}(-[a-z]+)+-\d+$`)

// spellRegion folds only names such as eu-central-1: other services have regions in upper case.
func spellRegion(text string) string {
	return ifValid(text, strings.ToLower(text), awsStyleRegion.MatchString)
}

func spellPercentage(text string) string {
	if number, ok := strings.CutSuffix(text, " %"); ok && isNumber(number) {
		return number + "%"
	}
	return text
}

func spellName(text string) string { return ifValid(text, strings.ToLower(text), label.MatchString) }

func spellDomain(text string) string {
	return ifValid(text, strings.TrimSuffix(strings.ToLower(text), "."), func(name string) bool { return isDomain(strings.TrimPrefix(name, "*.")) })
}

var uuid = regexp.MustCompile(`^[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}$`)

// spellClusterID also takes the output of uuidgen, because any 32 random digits will do.
func spellClusterID(text string) string {
	if uuid.MatchString(text) {
		text = strings.ReplaceAll(text, "-", "")
	}
	return ifValid(text, strings.ToLower(text), func(id string) bool { return isHex(id, 32) })
}

func spellHardwareID(text string) string {
	return ifValid(spellKeyHash(text), strings.ToLower(text), func(id string) bool { return isHex(id, 32) })
}

// uuids refuses a DMI UUID in place of a hardware ID, which is a hash (see device.HW).
func (v *validator) uuids() {
	for at, ids := range map[string][]string{"spec.servers.electors": v.Spec.Servers.Electors, "spec.servers.enrol.hardware": v.Spec.Servers.Enrol.Hardware} {
		for i, id := range ids {
			if !uuid.MatchString(id) {
				continue
			}
			id = strings.ToLower(id)
			fact, meaning := "uuid", "DMI UUID"
			if v.Spec.Identity.Source == "metadata" {
				fact, meaning, id = "metadata", "platform ID", ids[i]
			}
			hint := fmt.Sprintf("use %s; this is the hardware ID for that %s, shown as hw in `bootstrap status -o json`", hardwareID(fact, id), meaning)
			if v.Spec.Identity.Source == "mac" {
				hint = "remove it; with spec.identity.source: mac, list the hw field of `bootstrap status -o json` instead"
			}
			v.errorf(index(at, i), hint, "%s is a UUID, not a hardware ID", id)
			v.broken[index(at, i)] = true
		}
	}
}

// sumFileName matches the file name in a line of sha256sum's output.
var sumFileName = regexp.MustCompile(` [ *]?\S+$`)

func spellDigest(text string) string {
	return ifValid(text, strings.TrimPrefix(strings.ToLower(sumFileName.ReplaceAllString(text, "")), "sha256:"), func(sum string) bool { return isHex(sum, 64) })
}

func spellKeyHash(text string) string { return ifValid(text, "sha256:"+spellDigest(text), IsCAHash) }

// spellRecipient takes an age recipient in upper case, which Bech32 allows.
func spellRecipient(text string) string {
	if strings.HasPrefix(text, "AGE1") {
		return strings.ToLower(text)
	}
	return text
}

// groupedMAC matches the forms that some switches print and net.ParseMAC does not read.
var groupedMAC = regexp.MustCompile(`^(?i:[0-9a-f]{6}-?[0-9a-f]{6}|[0-9a-f]{4}(-[0-9a-f]{4}){2})$`)

func spellMAC(text string) string {
	// A number may be what a YAML 1.1 parser made of a MAC address: see sixty.
	if !groupedMAC.MatchString(text) || sixty(text) != "" {
		return text
	}
	digits := strings.ReplaceAll(text, "-", "")
	mac, _ := net.ParseMAC(digits[:4] + "." + digits[4:8] + "." + digits[8:])
	return mac.String()
}

func spellVersion(text string) string {
	return ifValid(text, "v"+strings.TrimPrefix(text, "V"), releaseWord.MatchString)
}

func spellURL(text string) string {
	scheme, rest, _ := strings.Cut(text, "://")
	return ifValid(text, strings.ToLower(scheme)+"://"+rest, agentURL.MatchString)
}

func spellMirror(text string) string { return spellURL(oneOf([]string{Publishers})(text)) }

// spellProxy takes [USER:PASSWORD@]HOST:PORT for an HTTP proxy, as curl and Go do.
func spellProxy(text string) string {
	if host, _, ok := (Endpoint{Address: text[strings.LastIndex(text, "@")+1:]}).HostPort(); ok && isHost(host) && !strings.Contains(text, "/") {
		return "http://" + text
	}
	return text
}

// spellImage folds only the registry: tags are case-sensitive.
func spellImage(text string) string {
	registry, rest, _ := strings.Cut(strings.TrimPrefix(text, "https://"), "/")
	return ifValid(text, strings.TrimRight(strings.ToLower(registry)+"/"+rest, "/"), func(image string) bool {
		return imageRepository.MatchString(image) || imageTag.MatchString(image)
	})
}

// workloadKinds are kubectl's other names for the kinds that have a rollout.
var workloadKinds = map[string]string{
	"deploy": "deployment", "deployments": "deployment", "deployment.apps": "deployment",
	"ds": "daemonset", "daemonsets": "daemonset", "daemonset.apps": "daemonset",
	"sts": "statefulset", "statefulsets": "statefulset", "statefulset.apps": "statefulset",
}

func spellObject(text string) string {
	return ifValid(text, strings.ToLower(text), objectRef.MatchString)
}

func spellRollout(text string) string {
	kind, name, _ := strings.Cut(strings.ToLower(text), "/")
	return ifValid(text, cmp.Or(workloadKinds[kind], kind)+"/"+name, rolloutRef.MatchString)
}

func spellFlag(text string) string {
	return ifValid(text, strings.ToLower(strings.TrimLeft(text, "-")), argument.MatchString)
}

func spellASN(text string) string {
	return ifValid(text, strings.TrimSpace(strings.TrimPrefix(strings.ToLower(text), "as")), isNumber)
}

func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

func spellDays(text string) string {
	const day = 24 * time.Hour
	if d, err := input.Duration(text); err == nil && d > 0 && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10)
	}
	return text
}

// spellMegabytes reads both 100MB and 100Mi as 100. The API server's megabytes are mebibytes, but
// its documentation does not say so.
func spellMegabytes(text string) string {
	unit := int64(1e6)
	if strings.ContainsAny(text, "iI") {
		unit = 1 << 20
	}
	if size, err := input.Size(text); err == nil && strings.ContainsFunc(text, unicode.IsLetter) && size%unit == 0 {
		return strconv.FormatInt(size/unit, 10)
	}
	return text
}
