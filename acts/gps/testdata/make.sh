#!/bin/sh
# Makes the samples in this directory: plain.* have no metadata, located.* have a position in
# EXIF and in XMP, camera.* have both without a position.
# Needs Debian's libheif-examples, libavif-bin, libjxl-tools,
# ffmpeg and libimage-exiftool-perl.
set -eu
cd "$(dirname "$0")"
rm -f plain.* located.* camera.*
ffmpeg -f lavfi -i testsrc=size=64x64 -frames:v 1 source.png
ffmpeg -i source.png -s 8x8 -compression_algo raw plain.tiff
heif-enc -q 20 -o plain.heic source.png
avifenc -s 10 source.png plain.avif
cjxl --container=1 source.png plain.jxl
ffmpeg -i source.png -c:v mpeg4 -fflags +bitexact -flags +bitexact plain.mov
for format in tiff heic avif jxl mov; do
  exiftool -m -o located.$format -GPSLatitude=52.5163 -GPSLatitudeRef=N -GPSLongitude=13.3777 -GPSLongitudeRef=E \
    -XMP:GPSLatitude=52.5163 -XMP:GPSLongitude=13.3777 \
    -UserData:GPSCoordinates=52.5163,13.3777 -Keys:GPSCoordinates=52.5163,13.3777 plain.$format
done
for format in tiff heic avif jxl; do
  exiftool -m -o camera.$format -Make=Acme -XMP:Rating=3 plain.$format
done
rm source.png
