package cluster

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/input"
)

// The functions named near… return the valid value that a mistyped one probably stands for, or "".
// They only feed hints: a guess is never accepted in place of what the user wrote.

// maxSuggestion is the length of the longest value that a hint corrects or repeats.
const maxSuggestion = 256

// use is the hint to replace a value, or the other hint if there is no suggestion.
func use(value, otherwise string) string {
	if value == "" || len(value) > maxSuggestion {
		return otherwise
	}
	return "use " + yamlWord(value)
}

var plainWord = regexp.MustCompile(`^[\w/.]([\w/.:@%=+*~-]*[\w/.%=*~-])?$`)

// yamlWord quotes a string unless YAML reads it unchanged, also in brackets.
func yamlWord(text string) string {
	if plainWord.MatchString(text) && !slices.Contains([]string{"true", "false", "null", "yes", "no", "on", "off"}, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}

// bare removes the punctuation that is copied along with a value. It drops a very long value.
func bare(text string) string {
	if len(text) > maxSuggestion {
		return ""
	}
	return strings.Trim(text, " \t\n.,;\"'`<>“”„‘’‚«»")
}

func keepIf(valid func(string) bool, text string) string {
	if !valid(text) {
		return ""
	}
	return text
}

var (
	lookalikes  = strings.NewReplacer("O", "0", "o", "0", "l", "1", "I", "1")
	fourNumbers = regexp.MustCompile(`^(\d{1,4})[., ]+(\d{1,4})[., ]+(\d{1,4})[., ]+(\d{1,4})$`)
	digits      = regexp.MustCompile(`\d+`)
	schemePart  = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9+]*)?(:/+|;//|//)`)
)

// hostPart removes a scheme, credentials, a port and a path.
func hostPart(text string) string {
	text = schemePart.ReplaceAllString(bare(text), "")
	text, _, _ = strings.Cut(text[strings.LastIndex(text, "@")+1:], "/")
	if host, _, err := net.SplitHostPort(text); err == nil {
		return host
	}
	return strings.Trim(text, "[]")
}

func nearAddress(text string) string {
	text, _, _ = strings.Cut(hostPart(text), "%")
	text = lookalikes.Replace(strings.Trim(bare(text), "-"))
	if m := fourNumbers.FindStringSubmatch(text); m != nil {
		for i, number := range m {
			m[i] = cmp.Or(strings.TrimLeft(number, "0"), "0")
		}
		text = strings.Join(m[1:], ".")
	}
	a, err := netip.ParseAddr(strings.ReplaceAll(text, ":::", "::"))
	if err != nil {
		return ""
	}
	return a.Unmap().String()
}

// nearPrefix also corrects the prefix length, and clears the host bits where the key takes a network.
func nearPrefix(key, text string) string {
	address, length, _ := strings.Cut(schemePart.ReplaceAllString(strings.ReplaceAll(bare(text), `\`, "/"), ""), "/")
	for length != "" && strings.Count(address, ".") < 3 && !strings.ContainsAny(address, ":,") { // 10.0/16
		address += ".0"
	}
	a, err := netip.ParseAddr(nearAddress(address))
	if err != nil {
		return ""
	}
	length = lookalikes.Replace(strings.Trim(length, "/ "))
	p, err := input.Prefix(a.String() + "/" + length)
	if err != nil {
		if p, err = netip.ParsePrefix(a.String() + "/" + strings.TrimLeft(digits.FindString(length), "0")); err != nil {
			p = lengthened(key, a)
		}
	}
	switch {
	case strings.Contains(key, "elasticIPs"):
		p = single(a)
	case !strings.HasPrefix(key, "spec.static["):
		p = p.Masked()
	}
	return p.String()
}

var (
	notInLabel   = regexp.MustCompile(`[^a-z0-9]+`)
	notInWord    = regexp.MustCompile(`[^\w.-]+`)
	notInPattern = regexp.MustCompile(`[^a-z0-9.*?\[\]-]+`)
)

func nearLabel(text string) string {
	text = strings.Trim(notInLabel.ReplaceAllString(strings.ToLower(bare(text)), "-"), "-")
	return strings.TrimRight(text[:min(len(text), 63)], "-")
}

func nearDomain(text string) string {
	var labels []string
	for part := range strings.SplitSeq(strings.ReplaceAll(hostPart(text), ",", "."), ".") {
		if part = nearLabel(part); part != "" {
			labels = append(labels, part)
		}
	}
	return keepIf(isDomain, strings.Join(labels, "."))
}

func nearHost(text string) string { return cmp.Or(nearAddress(text), nearDomain(text)) }

// nearWord is for the value of a label or taint, and for the name in its key.
func nearWord(text string) string {
	text = strings.Trim(notInWord.ReplaceAllString(bare(text), "-"), "-_.")
	return strings.TrimRight(text[:min(len(text), 63)], "-_.")
}

func nearKey(text string) string {
	domain, name, prefixed := strings.Cut(text, "/")
	if domain, name = nearDomain(domain), nearWord(name); prefixed && domain != "" && name != "" {
		return domain + "/" + name
	}
	return nearWord(text)
}

// nearPattern also translates the common parts of a regular expression.
func nearPattern(text string) string {
	text = strings.NewReplacer(".*", "*", ".+", "*", `\d+`, "[0-9]*", `\d`, "[0-9]", "^", "", "$", "", "%", "*").Replace(strings.ToLower(bare(text)))
	text = notInPattern.ReplaceAllString(text, "-")
	for _, pattern := range []string{text, text + "]", strings.NewReplacer("[", "", "]", "").Replace(text)} {
		if _, err := path.Match(pattern, ""); err == nil && foreign(pattern) == "" {
			return strings.Trim(pattern, "-")
		}
	}
	return ""
}

// nearHex also takes the first word of a line that sha256sum has printed.
func nearHex(text string, length int) string {
	for _, text := range []string{bare(text), strings.Split(bare(text), " ")[0]} {
		text = strings.ToLower(lookalikes.Replace(text))
		text = strings.TrimPrefix(strings.TrimPrefix(notInLabel.ReplaceAllString(text, ""), "sha256"), "0x")
		if isHex(text, length) {
			return text
		}
	}
	return ""
}

func nearKeyHash(text string) string { return keepIf(IsCAHash, "sha256:"+nearHex(text, 64)) }

func nearMAC(text string) string {
	hex := nearHex(text, 12)
	if hex == "" {
		return ""
	}
	mac, _ := net.ParseMAC(hex[:4] + "." + hex[4:8] + "." + hex[8:])
	return mac.String()
}

func nearVersion(text string) string {
	numbers := digits.FindAllString(strings.ReplaceAll(bare(text), "O", "0"), 3)
	if len(numbers) == 0 {
		return ""
	}
	return "v" + strings.Join(append(numbers, "0", "0")[:3], ".")
}

var thousands = regexp.MustCompile(`(\d)[,_' ](\d{3})\b`)

func nearNumber(text string) string {
	text = bare(text)
	if i := slices.Index(strings.Fields("one two three four five six seven eight nine ten"), strings.ToLower(text)); i >= 0 {
		return strconv.Itoa(i + 1)
	}
	if n, err := strconv.ParseUint(text, 0, 32); err == nil {
		return strconv.FormatUint(n, 10)
	}
	if number := lookalikes.Replace(text); isNumber(number) && digits.MatchString(text) {
		text = number
	}
	return strings.TrimLeft(digits.FindString(thousands.ReplaceAllString(text, "$1$2")), "0")
}

// nearURL removes the credentials, query and fragment, which may be secret, and corrects the
// scheme. The first of the schemes is the default.
func nearURL(text string, schemes ...string) string {
	text = bare(text)
	scheme, plausible := schemes[0], strings.ContainsAny(text, ".:/")
	if m := schemePart.FindStringSubmatch(text); m != nil {
		scheme, text = cmp.Or(nearest(m[1], schemes), scheme), text[len(m[0]):]
	} else if strings.HasPrefix(text, "/") {
		scheme = "file"
	}
	text = text[strings.LastIndex(text, "@")+1:]
	text = text[:strings.IndexAny(text+"?", "?#")]
	if scheme == "file" {
		text = "/" + strings.TrimLeft(text, "/")
	}
	u, err := url.Parse(scheme + "://" + text)
	if err != nil || !slices.Contains(schemes, scheme) || scheme != "file" && (!isServerURL(u) || !plausible) {
		return ""
	}
	return keepIf(agentURL.MatchString, strings.NewReplacer("$", "%24", "(", "%28", ")", "%29", "'", "%27").Replace(u.String()))
}

// nearOrigin is nearURL without the path.
func nearOrigin(text, scheme string) string {
	u, err := url.Parse(nearURL(text, scheme, "http", "https"))
	if err != nil || u.Host == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// withoutCredentials is the hint for a download URL that has a user name or a password.
func withoutCredentials(text string) string {
	return use(nearURL(text, "https", "http", "ftp", "tftp"), "remove it") + "; serve the file without authentication, because its sha256 is verified"
}

var imageVersion = regexp.MustCompile(`(/[^:@]*)[:@].*$`)

func nearRepository(text string) string {
	text = imageVersion.ReplaceAllString(schemePart.ReplaceAllString(strings.ToLower(bare(text)), ""), "$1")
	return keepIf(imageRepository.MatchString, strings.Trim(text, "/"))
}

// nearAbsolute puts a relative path into dir.
func nearAbsolute(text, dir string) string {
	if text = strings.TrimLeft(bare(text), "~"); text == "" || path.Clean("/"+text) == "/" {
		return ""
	}
	if strings.Contains(text, "/") {
		dir = "/"
	}
	return path.Join(dir, text)
}

// allowedHint lists the values of an enumeration, after the one that is closest to the text.
func allowedHint(text string, allowed []string) string {
	hint := "allowed: " + strings.Join(allowed, ", ")
	near := nearest(bare(text), allowed)
	if meansLink(text) && slices.Contains(allowed, ViaLink) {
		near = ViaLink
	}
	if near != "" && len(allowed) > 1 {
		return "did you mean " + near + "? " + hint
	}
	return hint
}

// renamed is the hint for the name of element i if that name is taken.
func renamed(name string, i int) string {
	name = cmp.Or(nearLabel(name), "name")
	return fmt.Sprintf("use %s-%d", name[:min(len(name), 50)], i+1)
}

// keepOne is the hint for keys below a path that exclude each other.
func keepOne(at string, keys []string) string {
	if len(keys) == 2 {
		return "remove " + join(at, keys[1]) + ", or remove " + join(at, keys[0])
	}
	return "remove " + at + "." + strings.Join(keys[1:], " and "+at+".")
}

// keysSet returns the keys that are set, in alphabetical order.
func keysSet(keys map[string]bool) []string {
	return slices.DeleteFunc(sortedKeys(keys), func(key string) bool { return !keys[key] })
}

// resized is the hint to give a range another prefix length.
func resized(p netip.Prefix, length int) string {
	return "use " + netip.PrefixFrom(p.Addr(), length).Masked().String()
}
