"""The bundled profiles. Each has a module with a model of its instrument, a `Subject` for the
common rules, and the checks of the instrument's own states.
"""

from . import (
    alicat,
    chiller,
    eastron,
    eurotherm,
    huber,
    julabo,
    keithley,
    korad,
    lakeshore,
    mercury,
    pfeiffer,
    scpi_supply,
)

SUBJECTS = [
    alicat.SUBJECT,
    chiller.SUBJECT,
    eastron.SUBJECT,
    eurotherm.SUBJECT,
    huber.SUBJECT,
    julabo.SUBJECT,
    julabo.ONE_SETPOINT,
    keithley.SUBJECT,
    korad.SUBJECT,
    lakeshore.SUBJECT,
    mercury.SUBJECT,
    pfeiffer.TPG_26X,
    pfeiffer.TPG_300,
    scpi_supply.SUBJECT,
]
