package cluster

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // servers may have no time zone database, or one without the older names
)

// Window is a weekly recurring maintenance window. It can also be written on one line, such as
// "Sat,Sun 02:00-05:00 Europe/Berlin".
type Window struct {
	// Days are the days on which the window starts: mon, tue, wed, thu, fri, sat, sun. Default:
	// every day.
	Days []string `yaml:"days,omitempty" example:"[sat, sun]"`
	// From is the start time, as a quoted HH:MM string.
	From string `yaml:"from" required:"true" example:"\"02:00\""`
	// To is the end time. If it is not later than the start time, the window ends on the next day:
	// "00:00" to "00:00" is a full day.
	To string `yaml:"to" required:"true" example:"\"05:00\""`
	// Zone is the time zone, as a tz database name. Default: UTC.
	Zone string `yaml:"zone,omitempty" example:"Europe/Berlin"`
}

var weekdays = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"} // as time.Weekday counts

// Opens says whether upgrades and reboots may begin now, and if not, when they may. The error
// is that of a time zone that this server does not know.
func (u Upkeep) Opens(now time.Time) (open bool, next time.Time, err error) {
	if len(u.Window) == 0 {
		return true, now, nil
	}
	for _, w := range u.Window {
		opens, err := w.next(now)
		if err != nil {
			return false, next, err
		}
		if !opens.After(now) {
			return true, now, nil
		}
		if next.IsZero() || opens.Before(next) {
			next = opens
		}
	}
	return false, next, nil
}

// next returns the first instant from now on at which the zone's clocks show a time in the window.
//
// time.Date picks either offset for a time that a daylight-saving change skips or repeats, so
// each period with a constant offset is searched separately.
func (w Window) next(now time.Time) (time.Time, error) {
	zone, err := time.LoadLocation(cmp.Or(w.Zone, "UTC"))
	if err != nil {
		return time.Time{}, fmt.Errorf("unknown time zone %q: upgrades and reboots are on hold; use a tz database name such as Europe/Berlin", w.Zone)
	}
	from, err := time.Parse(timeOfDay, w.From)
	if err != nil {
		return time.Time{}, fmt.Errorf("invalid maintenance window start %q: expected a time such as 02:00", w.From)
	}
	to, err := time.Parse(timeOfDay, w.To)
	if err != nil {
		return time.Time{}, fmt.Errorf("invalid maintenance window end %q: expected a time such as 05:00", w.To)
	}
	length := to.Sub(from)
	if length <= 0 {
		length += 24 * time.Hour
	}
	for at := now.In(zone); ; {
		opens := w.nextAtOffset(at.In(time.FixedZone(at.Zone())), from, length)
		_, change := at.ZoneBounds()
		if !change.IsZero() && !change.After(at) { // ZoneBounds ends a leap year one day early
			change = at.Add(24 * time.Hour)
		}
		if change.IsZero() || opens.Before(change) {
			return opens.In(zone), nil
		}
		at = change
	}
}

// nextAtOffset is next for a time in a zone whose offset never changes.
func (w Window) nextAtOffset(now, from time.Time, length time.Duration) time.Time {
	var begins time.Time
	for day := -1; day <= 7; day++ { // yesterday's may still be open
		begins = time.Date(now.Year(), now.Month(), now.Day()+day, from.Hour(), from.Minute(), 0, 0, now.Location())
		if now.Before(begins.Add(length)) && (len(w.Days) == 0 || slices.Contains(w.Days, weekdays[begins.Weekday()])) {
			break
		}
	}
	if begins.Before(now) {
		return now
	}
	return begins
}

const timeOfDay = "15:04"

func (v *validator) windows() {
	const at = "spec.upkeep.window"
	for i, w := range v.Spec.Upkeep.Window {
		p := index(at, i)
		for j, day := range w.Days {
			if !slices.Contains(weekdays, day) {
				v.errorf(index(p+".days", j), allowedHint(day[:min(len(day), 3)], slices.Concat(weekdays[1:], weekdays[:1])), "%q is not a valid day of the week", abbreviate(day))
			}
		}
		v.distinct(p+".days", w.Days)
		for key, text := range map[string]string{"from": w.From, "to": w.To} {
			if _, err := time.Parse(timeOfDay, text); err != nil && text != "" {
				v.errorf(p+"."+key, timeHint(text), "%q is not a valid time of day", abbreviate(text))
			}
		}
		v.zone(p+".zone", w.Zone)
	}
}

// timeHint proposes the time of day that a number such as 2, 0230 or 2.30 may mean.
func timeHint(text string) string {
	for _, layout := range []string{timeOfDay, "15", "15;04", "15.04", "15h04", "15h", "1504", "15:04:05"} {
		if t, err := time.Parse(layout, lookalikes.Replace(bare(text))); err == nil {
			return fmt.Sprintf("use %q", t.Format(timeOfDay))
		}
	}
	return `for example "02:00"; midnight is "00:00"`
}

// isLocalZone reports whether a name stands for a setting of the machine that reads it.
func isLocalZone(name string) bool {
	return slices.Contains([]string{"local", "localtime", "posixrules"}, strings.ToLower(path.Base(name)))
}

var utcOffset = regexp.MustCompile(`^(?i:UTC|GMT)? ?([+-])0?(1[0-2]|[1-9])(:?00)?$`)

func (v *validator) zone(at, zone string) {
	// The operator's machine may know zones that a server does not. There, an unknown zone
	// must hold up only the window.
	report := v.errorf
	if v.stored {
		report = v.warnf
	}
	_, err := time.LoadLocation(zone)
	variant, name, _ := strings.Cut(zone, "/")
	switch offset := utcOffset.FindStringSubmatch(zone); {
	case isLocalZone(zone):
		report(at, "use UTC, or a tz database name such as Europe/Berlin", "%q is a different time zone on each machine", abbreviate(zone))
	case err == nil && (variant == "posix" || variant == "right"):
		v.warnf(at, "use "+name, "%q is missing on many servers, where upgrades and reboots would be on hold", zone)
	case err == nil:
	case offset != nil:
		sign := map[string]string{"+": "-", "-": "+"}[offset[1]]
		report(at, "use Etc/GMT"+sign+offset[2]+"; the tz database inverts the sign, and only names such as Europe/Berlin follow daylight saving time", "%q is not a valid time zone", zone)
	default:
		report(at, v.zoneHint(zone), "%q is not a valid time zone", abbreviate(zone))
	}
}

func (v *validator) zoneHint(zone string) string {
	const hint = "for example Europe/Berlin, or UTC"
	if len(v.problems) >= maxProblems { // each guess reads the time zone database
		return hint
	}
	return use(nearZone(zone), hint)
}

// nearZone corrects the punctuation of a time zone, and finds the region of a city.
func nearZone(text string) string {
	text = strings.NewReplacer(" ", "_", `\`, "/").Replace(bare(text))
	for _, region := range []string{"Europe/", "America/", "Asia/", "Australia/", "Africa/", "Pacific/", ""} {
		zone := spellZone(region + path.Base(text))
		if _, err := time.LoadLocation(zone); err == nil && text != "" && !isLocalZone(zone) {
			return zone
		}
	}
	return ""
}
