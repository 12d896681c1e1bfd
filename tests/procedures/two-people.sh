labkeeper set cryo/magnet/current 50 --select        # ann: waits for the second person, then sends
labkeeper login bob                                  # bob, on his own computer
labkeeper countersign cryo/magnet/current 50
