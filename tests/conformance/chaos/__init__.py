"""Random scenarios on the rig. `scenario` draws one, `runner` records its history, and `checker`
judges that history.
"""
