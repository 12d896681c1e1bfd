// The time zone in which the UI shows and reads times. It is reactive, so every formatted time
// follows a change of the zone.

/** The zones between which a browser can choose. */
export const ZONE_CHOICES = ['site', 'own', 'utc'] as const;
export type ZoneChoice = (typeof ZONE_CHOICES)[number];

class Zone {
  choice = $state.raw<ZoneChoice>('site');
  /** The site's IANA zone, or an empty string for UTC. */
  site = $state.raw('');
  /** The browser's IANA zone. */
  readonly own = new Intl.DateTimeFormat().resolvedOptions().timeZone;
}

export const zone = new Zone();
