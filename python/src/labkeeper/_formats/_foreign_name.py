"""Makes names from the texts of other systems, such as the attributes of a wrapped class.

The node has the same rules, and `tests/foreign_text.json` has the examples for both.
"""

# ruff: noqa: RUF001

import re

# Lower-case letters, and their spelling in ASCII.
_TRANSLITERATIONS = {
    "äæ": "ae",
    "öœ": "oe",
    "ü": "ue",
    "ß": "ss",
    "þ": "th",
    "áàâåãāăąа": "a",
    "б": "b",
    "çćč": "c",
    "ďđðд": "d",
    "éèêëēėęěеёэ": "e",
    "ф": "f",
    "ğģгґ": "g",
    "íìîïīįıиі": "i",
    "ķк": "k",
    "łľĺļл": "l",
    "м": "m",
    "ñńňņн": "n",
    "óòôøõőо": "o",
    "п": "p",
    "řŕр": "r",
    "śšşșс": "s",
    "ťţțт": "t",
    "úùûūůűųу": "u",
    "в": "v",
    "ýÿйы": "y",
    "źżžз": "z",
    "ч": "ch",
    "х": "kh",
    "ш": "sh",
    "щ": "shch",
    "ц": "ts",
    "я": "ya",
    "є": "ye",
    "ї": "yi",
    "ю": "yu",
    "ж": "zh",
    "ъь": "",
}
_SPELLINGS = {
    ord(letter): spelling for letters, spelling in _TRANSLITERATIONS.items() for letter in letters
}


def name_from_text(text: str) -> str:
    """Returns the words of a text in lower-case ASCII, joined by underscores. `Kühlwasser (T1)`
    becomes `kuehlwasser_t1`. The result may be empty, or too long for a name.
    """
    spelled = text.lower().translate(_SPELLINGS)

    # Some systems store an accent as a separate character after its letter.
    spelled = re.sub("(?<=[aou])\u0308", "e", spelled)
    spelled = re.sub("[\u0300-\u036f]", "", spelled)

    return "_".join(re.findall("[a-z0-9]+", spelled))
