"""A day of ordinary work on the demo's site, with noisy sensors and without the idle hours."""
