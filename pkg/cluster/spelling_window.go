package cluster

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

const clockTime = `\d{4}|\d{1,2}(?::\d\d){0,2}(?: ?[ap]m\b)?|midnight|noon`

// windowLine has the groups days, start time, end day, end time and zone.
var windowLine = regexp.MustCompile(`(?i)^\s*(\D*?)[ ,]*(` + clockTime + `) *(?:-|–|to) *(?:([a-z]+) +)??(` + clockTime + `)(?: +\(?([^\s()]+)\)?)?\s*$`)

// spellWindow takes "[DAYS] FROM-TO [ZONE]" for a window, and several separated by semicolons.
func spellWindow(n *yaml.Node) []*yaml.Node {
	if !isWord(n) || withBothMeridiems(n.Value) != n.Value {
		return nil
	}
	var windows []*yaml.Node
	for text := range strings.SplitSeq(strings.TrimRight(n.Value, "; \n"), ";") {
		m := windowLine.FindStringSubmatch(text)
		if m == nil {
			return nil
		}
		from, to := twoDigitHour(spellTime(withColon(m[2]))), twoDigitHour(spellEndTime(withColon(m[4])))
		if m[3] != "" && !endsOn(m[1], m[3], to <= from) {
			return nil
		}
		pairs := []string{"from", from, "to", to}
		if m[1] != "" {
			pairs = append(pairs, "days", m[1])
		}
		if m[5] != "" {
			pairs = append(pairs, "zone", m[5])
		}
		windows = append(windows, mappingAt(n, pairs...))
	}
	return windows
}

// endsOn reports whether a window that starts on one day ends on the other. None exceeds 24 hours.
func endsOn(startDay, endDay string, overnight bool) bool {
	start, end := weekdayOf(strings.ToLower(startDay)), weekdayOf(strings.ToLower(endDay))
	if overnight {
		return start >= 0 && end == (start+1)%7
	}
	return start >= 0 && end == start
}

// withBothMeridiems completes windows in which only one time has am or pm, and the other could
// have either. It chooses the shorter window.
func withBothMeridiems(text string) string {
	windows := strings.Split(text, ";")
	for i, w := range windows {
		at := windowLine.FindStringSubmatchIndex(w)
		if at == nil {
			continue
		}
		from, to := strings.ToLower(w[at[4]:at[5]]), strings.ToLower(w[at[8]:at[9]])
		open, known, end, sign := from, to, at[5], time.Duration(1)
		if strings.HasSuffix(from, "m") {
			open, known, end, sign = to, from, at[9], -1
		}
		morning, err := time.Parse(timeOfDay, spellTime(open+"am"))
		if err != nil || !strings.HasSuffix(known, "m") || strings.HasPrefix(open, "0:") || strings.HasPrefix(open, "00") {
			continue
		}
		other, _ := time.Parse(timeOfDay, spellTime(known))
		meridiem := "pm"
		if length := (sign*other.Sub(morning) + 24*time.Hour) % (24 * time.Hour); length > 0 && length <= 12*time.Hour {
			meridiem = "am"
		}
		windows[i] = w[:end] + meridiem + w[end:]
	}
	return strings.Join(windows, ";")
}

// withColon takes HHMM. The keys from and to do not, because YAML 1.1 parsers turn 22:00 into 1320.
func withColon(text string) string {
	if len(text) == len("HHMM") && isNumber(text) {
		return text[:2] + ":" + text[2:]
	}
	return text
}

func twoDigitHour(text string) string {
	if t, err := time.Parse(timeOfDay, text); err == nil {
		return t.Format(timeOfDay)
	}
	return text
}

// spellTime takes the 12-hour clock, midnight, noon, and seconds that are zero.
func spellTime(text string) string {
	if named := map[string]string{"midnight": "00:00", "noon": "12:00"}[strings.ToLower(text)]; named != "" {
		return named
	}
	for _, layout := range []string{"15:04:05", "3pm", "3:04pm"} {
		if t, err := time.Parse(layout, strings.ToLower(strings.ReplaceAll(text, " ", ""))); err == nil && t.Second() == 0 {
			return t.Format(timeOfDay)
		}
	}
	return text
}

// spellEndTime also takes the end of the day as ISO 8601 and kured write it.
func spellEndTime(text string) string {
	if text == "24:00" || text == "24:00:00" || text == "23:59:59" {
		return "00:00"
	}
	return spellTime(text)
}

var (
	dayRange  = regexp.MustCompile(` *(-|–|\.\.| to ) *`)
	dayGroups = map[string]string{"daily": "mon-sun", "weekdays": "mon-fri", "weekend": "sat-sun", "weekends": "sat-sun"}
)

// splitDays takes names of days, ranges of them, and several of these separated by commas or spaces.
func splitDays(text string) []string {
	var days []string
	text = strings.NewReplacer("every day", "daily", "everyday", "daily", "every ", "").Replace(strings.ToLower(text))
	for _, part := range strings.Fields(strings.ReplaceAll(dayRange.ReplaceAllString(text, "-"), ",", " ")) {
		from, to, isRange := strings.Cut(or(dayGroups[part], part), "-")
		first, last := weekdayOf(from), weekdayOf(to)
		if !isRange {
			last = first
		}
		if first < 0 || last < 0 || isRange && first == last { // mon-mon is a day or a week
			return nil
		}
		for i := range (last-first+7)%7 + 1 {
			if day := weekdays[(first+i)%7]; !slices.Contains(days, day) {
				days = append(days, day)
			}
		}
	}
	return days
}

// weekdayOf returns the day whose English name begins with at least two letters of text, or -1.
func weekdayOf(text string) int {
	for day := range 7 {
		if len(text) > 1 && strings.HasPrefix(strings.ToLower(time.Weekday(day).String())+"s", text) {
			return day
		}
	}
	return -1
}

var zoneWord = regexp.MustCompile(`[a-z]+`)

// zoneWords are the words in tz database names that do not simply begin with a capital letter.
var zoneWords = strings.Fields(`of es au US UTC UCT GMT GB NZ CHAT PRC ROC ROK SU ACT NSW LHI IN
	CET EET MET WET EST EDT CST CDT MST MDT PST PDT HST
	McMurdo DumontDUrville ComodRivadavia DeNoronha EasterIsland BajaNorte BajaSur`)

// spellZone restores the letter case of a time zone by rule, because package time cannot list them.
func spellZone(text string) string {
	name := zoneWord.ReplaceAllStringFunc(strings.ToLower(strings.ReplaceAll(text, " ", "_")), func(word string) string {
		if i := slices.IndexFunc(zoneWords, func(w string) bool { return strings.EqualFold(w, word) }); i >= 0 {
			return zoneWords[i]
		}
		return strings.ToUpper(word[:1]) + word[1:]
	})
	return ifValid(text, name, func(name string) bool {
		if name == text || isLocalZone(name) {
			return false
		}
		_, err := time.LoadLocation(name)
		return err == nil
	})
}
